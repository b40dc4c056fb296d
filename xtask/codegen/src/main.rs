//! Generates `portolan-types` from the pinned schema, the validation rules of `portolan-consistency`, and the
//! stubs of the testbed's service. Run it with `cargo xtask codegen [--check]`.
//!
//! It has five steps:
//!
//! 1. Downloads the package with cargo from the configured registry, using a temporary manifest in `target/codegen`, and verifies its
//!    checksum. The archive is read in memory.
//! 2. Parses and links all files in pure Rust. Relative names are made absolute first, because the linker searches them in all files,
//!    and would sometimes find an unrelated package.
//! 3. Assigns the packages to the core set and the features (`xtask/codegen/src/families.rs`). Each feature compiles its own packages
//!    and their dependencies, so no feature implies another. No code is generated for packages with only options.
//! 4. Generates one file per package with clients and servers, the module tree, and `descriptors.bin`, which contains the linked schema
//!    with options but without comments. `strings.rs` lists the strings in the requests of Envoy's other services.
//! 5. Writes the validation rules of all messages as tables to `crates/portolan-consistency/src/schema/generated`. An unknown kind of
//!    rule is an error. Also writes the tables of field numbers and of secret fields to `crates/portolan-core/src/internal/generated`.

mod documentation;
mod families;
mod field_numbers;
mod names;
mod output;
mod packages;
mod plan;
mod rules;
mod rust;
mod schema;
mod secret_fields;
mod sources;
mod strings;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};

use crate::families::Gate;
use crate::output::Difference;
use crate::packages::Packages;
use crate::rust::Files;
use crate::schema::Schema;

const CORE_TABLES: &str = "crates/portolan-core/src/internal/generated";
const TYPES: &str = "crates/portolan-types/src/generated";
const PLAN: &str = "crates/portolan-consistency/src/schema/generated";
const TESTBED: &str = "crates/portolan-testkit/src/testbed/generated";

/// The path of `google.protobuf.Any` in generated code, inside and outside of `portolan-types`.
const OWN_ANY: &str = "crate::Any";
const FOREIGN_ANY: &str = "::portolan_types::Any";

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("codegen: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let check = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => false,
        ["--check"] => true,
        _ => bail!("usage: cargo xtask codegen [--check]"),
    };
    let package =
        std::env::var_os("CARGO_MANIFEST_DIR").context("run it as `cargo xtask codegen`")?;
    let root = Path::new(&package)
        .ancestors()
        .nth(2)
        .context("xtask/codegen lies two levels below the workspace root")?;

    let pinned = sources::load(root)?;
    let schema = Schema::compile(&pinned)?;
    for (directory, files) in [
        (TYPES, types(&schema, descriptors(root, pinned)?)?),
        (
            PLAN,
            plan::generate(schema.pool(), sources::unreleased(root)?)?,
        ),
        (TESTBED, testbed(root)?),
        (CORE_TABLES, core_tables(&schema)?),
    ] {
        let target = root.join(directory);
        if check {
            let difference = Difference::between(&target, &files)?;
            if !difference.is_empty() {
                bail!("{directory} differs from what `cargo xtask codegen` writes:\n{difference}");
            }
        } else {
            let difference = output::write(&target, &files)?;
            print!("{} files in {directory}\n{difference}", files.len());
        }
    }
    Ok(())
}

fn types(schema: &Schema, descriptors: Vec<u8>) -> Result<Files> {
    let gates = families::gates(&Packages::of(&schema.files()))?;
    let mut files = rust::generate(&schema.files(), &gates, OWN_ANY)?;
    strings::add(schema.pool(), &gates, &mut files)?;
    files.insert("descriptors.bin".to_owned(), descriptors);
    Ok(files)
}

fn core_tables(schema: &Schema) -> Result<Files> {
    let mut files = field_numbers::generate(schema.pool())?;
    files.extend(secret_fields::generate(schema.pool())?);
    Ok(files)
}

/// The encoded schema, with the matchers in `proto/reader`. These get no code, because it would add CEL to every build.
fn descriptors(root: &Path, mut all: sources::ProtoFiles) -> Result<Vec<u8>> {
    for (name, text) in sources::reader(root)? {
        if all.contains_key(&name) {
            bail!("proto/reader/{name} is in the pinned schema as well: delete ours");
        }
        all.insert(name, text);
    }
    Ok(Schema::compile(&all)?.encode())
}

/// The service that test harnesses use to control the testbed. It is not part of the xDS APIs.
fn testbed(root: &Path) -> Result<Files> {
    let schema = Schema::compile(&sources::testbed(root)?)?;
    let gates = BTreeMap::from([("adapter".to_owned(), Gate::Always)]);
    rust::generate(&schema.files(), &gates, FOREIGN_ANY)
}
