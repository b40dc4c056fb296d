//! The program that `cargo xtask growth` measures. The argument is the number of resources.
//!
//! Each step runs in [`counted`], so that callgrind can identify it by name. The output lists the steps in order, with
//! the allowed growth of their costs and their reference steps.
//!
//! A snapshot of size *n* has *n* clusters, *n* assignments with the same names, and *n* endpoints in one glob collection, each
//! of 200 bytes. The counts cover the cache, the sessions and the references, but not gRPC, HTTP/2, sockets and the stream's task.
//! The gateways in [`transitions`] have *n*/10 services.
//!
//! The kinds of [`Growth`] name the steps that may grow, and why.

mod consistency;
mod reconnect;
mod shapes;
mod transitions;

use std::hint::black_box;
use std::process::ExitCode;

use portolan_benches::{Collection, Linear, Mux, Sparse};

fn main() -> ExitCode {
    let size = std::env::args().nth(1).and_then(|size| size.parse().ok());
    let Some(size) = size else {
        eprintln!("usage: growth SIZE");
        return ExitCode::FAILURE;
    };
    let mut collection = Collection::new(size);
    shapes::publication(&mut collection);
    for shape in shapes::SHAPES {
        shape.run(&mut collection);
    }
    shapes::referrers(&mut Collection::new(size));
    shapes::linear(&mut Linear::new(size));
    shapes::union(&mut Mux::new(size));
    shapes::sparse(&mut Sparse::new(size / 10));
    consistency::run(size);
    reconnect::run(size);
    // The largest size would double the time of the gate.
    if size <= 10_000 {
        shapes::connections(&collection);
        for (name, layout) in transitions::LAYOUTS {
            transitions::run(name, layout, size / 10);
        }
    }
    ExitCode::SUCCESS
}

/// The allowed growth of a cost with the number of resources.
#[derive(Clone, Copy, Debug)]
enum Growth {
    /// No growth. A publication counts as flat, although it copies the array of chunks: up to 100,000 resources, that is
    /// little beside the encoding and hashing of the changed resource.
    Flat,
    /// A few instructions for each chunk of resources. A SotW response of a full-state type references every chunk, and the
    /// last stream that releases a set frees its array of chunks.
    Chunks,
    /// Some instructions for each name in the request. A SotW client repeats all names with every ACK. The session hashes
    /// them, and sorts them only if the hash differs.
    Names,
    /// Some instructions for each entry of `initial_resource_versions`, which the session copies and sorts.
    Versions,
    /// The cost of sorting the names, and of reading the references of each resource.
    Connection,
    /// The cost of processing each resource once. The next check reads only the changed resources and their referrers.
    Resources,
    /// No growth, and within the promised cost of validation.
    Validation,
    /// A few instructions for each reference of a resource that the stream sends. The stream checks which of them are new to its client.
    References,
    /// In proportion to the size, apart from sorting and searching. The step changes all services, or is the first to read a large resource.
    Linear,
}

/// Runs a step and measures it.
fn count<T>(what: &str, growth: Growth, step: impl FnOnce() -> T) -> T {
    count_beside(what, None, growth, step)
}

/// Runs a step whose cost must not exceed that of an earlier one.
fn count_beside<T>(
    what: &str,
    beside: Option<&str>,
    growth: Growth,
    step: impl FnOnce() -> T,
) -> T {
    println!("{growth:?}\t{what}\t{}", beside.unwrap_or_default());
    let (mut step, mut result) = (Some(step), None);
    counted(&mut || result = step.take().map(|step| step()));
    result.expect("the step was run")
}

/// Contains the measured code. This must remain a separate function.
#[inline(never)]
fn counted(step: &mut dyn FnMut()) {
    step();
    black_box(());
}
