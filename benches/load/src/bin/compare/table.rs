use std::time::Duration;

use crate::run::Sample;
use crate::scenario::{Contender, Kind, Scenario};

pub(crate) const HEAD: &str = "\
| scenario | measure | Portolan | Go `SnapshotCache` | Go `LinearCache` | ratio | plain tonic | ratio | raw TCP | ratio |
|---|---|---|---|---|---|---|---|---|---|";

type Measure = (&'static str, fn(&Sample) -> f64);

const OF_FLEET: &[Measure] = &[
    ("connect, CPU µs", |sample| micros(sample.connect)),
    ("push, CPU µs", |sample| micros(sample.push)),
    ("push to all, ms", |sample| percentile(sample, 50) / 1e3),
    ("memory, MiB", |sample| sample.memory as f64),
];

const OF_SPARSE: &[Measure] = &[
    OF_FLEET[0],
    ("change, CPU µs", |sample| micros(sample.change)),
    OF_FLEET[2],
    OF_FLEET[3],
];

const OF_LATENCY: &[Measure] = &[
    ("push, CPU µs", |sample| micros(sample.push)),
    ("median, µs", |sample| percentile(sample, 50)),
    ("p99, µs", |sample| percentile(sample, 99)),
];

/// Prints the rows of a scenario. A ratio is the median of a server divided by Portolan's. Of go-control-plane, the cache that
/// is better in this row counts.
pub(crate) fn print(scenario: &Scenario, samples: &[Vec<Sample>]) {
    let measures = match scenario.kind {
        _ if scenario.clients == 1 => OF_LATENCY,
        Kind::Sparse => OF_SPARSE,
        _ => OF_FLEET,
    };
    for (name, value) in measures {
        print!("| {} | {name} |", scenario.name);
        let (mut own, mut best) = (f64::NAN, None::<f64>);
        for (contender, samples) in Contender::ALL.into_iter().zip(samples) {
            let median = print_cell(samples.iter().map(value).collect());
            best = best.into_iter().chain(median).reduce(f64::min);
            match contender {
                Contender::Portolan => own = best.take().unwrap_or(own),
                Contender::GoSnapshot => {}
                _ => match best.take() {
                    Some(best) => print!(" {:.2} |", best / own),
                    None => print!(" |"),
                },
            }
        }
        println!();
    }
}

/// Prints the median and the range, and returns the median.
fn print_cell(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let (Some(min), Some(max)) = (values.first(), values.last()) else {
        print!(" |");
        return None;
    };
    let median = values[values.len() / 2];
    let digits = usize::from(median < 10.0);
    print!(" {median:.digits$} ({min:.digits$}–{max:.digits$}) |");
    Some(median)
}

fn percentile(sample: &Sample, percent: usize) -> f64 {
    micros(sample.delays[(sample.delays.len() * percent).div_ceil(100) - 1])
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}
