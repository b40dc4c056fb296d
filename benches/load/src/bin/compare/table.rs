use std::time::Duration;

use crate::run::Sample;
use crate::scenario::Scenario;

pub(crate) const HEAD: &str = "\
| scenario | measure | Portolan | go-control-plane | ratio | plain tonic | ratio | raw TCP | ratio |
|---|---|---|---|---|---|---|---|---|";

type Measure = (&'static str, fn(&Sample) -> f64);

const OF_FLEET: &[Measure] = &[
    ("connect, CPU µs", |sample| micros(sample.connect)),
    ("push, CPU µs", |sample| micros(sample.push)),
    ("push to all, ms", |sample| percentile(sample, 50) / 1e3),
    ("memory, MiB", |sample| sample.memory as f64),
];

const OF_LATENCY: &[Measure] = &[
    ("push, CPU µs", |sample| micros(sample.push)),
    ("median, µs", |sample| percentile(sample, 50)),
    ("p99, µs", |sample| percentile(sample, 99)),
];

/// Prints the rows of a scenario. A ratio is the median of a server divided by that of the first one.
pub(crate) fn print(scenario: &Scenario, samples: &[Vec<Sample>]) {
    let measures = if scenario.clients == 1 {
        OF_LATENCY
    } else {
        OF_FLEET
    };
    for (name, value) in measures {
        print!("| {} | {name} |", scenario.name);
        let mut first = None;
        for samples in samples {
            let mut values: Vec<_> = samples.iter().map(value).collect();
            values.sort_by(f64::total_cmp);
            let (Some(min), Some(max)) = (values.first(), values.last()) else {
                print!(" | |");
                continue;
            };
            let median = values[values.len() / 2];
            let digits = usize::from(median < 10.0);
            print!(" {median:.digits$} ({min:.digits$}–{max:.digits$}) |");
            match first {
                Some(first) => print!(" {:.2} |", median / first),
                None => first = Some(median),
            }
        }
        println!();
    }
}

fn percentile(sample: &Sample, percent: usize) -> f64 {
    micros(sample.delays[(sample.delays.len() * percent).div_ceil(100) - 1])
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}
