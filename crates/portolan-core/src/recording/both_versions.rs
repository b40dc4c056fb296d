//! Records to version 0.24 of the facade and to version 0.25. Features add up, so a program can have a recorder for either.

use std::sync::Arc;

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};
use metrics_0_25 as newer;

/// Has the recorder of version 0.24, and looks up the other one in each call.
pub(super) struct BothVersions<'a>(pub(super) &'a dyn Recorder);

impl Recorder for BothVersions<'_> {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, about: SharedString) {
        let (new_name, new_unit, new_about) = description(&name, unit, &about);
        newer::with_recorder(|recorder| recorder.describe_counter(new_name, new_unit, new_about));
        self.0.describe_counter(name, unit, about);
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, about: SharedString) {
        let (new_name, new_unit, new_about) = description(&name, unit, &about);
        newer::with_recorder(|recorder| recorder.describe_gauge(new_name, new_unit, new_about));
        self.0.describe_gauge(name, unit, about);
    }

    fn describe_histogram(&self, name: KeyName, unit: Option<Unit>, about: SharedString) {
        let (new_name, new_unit, new_about) = description(&name, unit, &about);
        newer::with_recorder(|recorder| recorder.describe_histogram(new_name, new_unit, new_about));
        self.0.describe_histogram(name, unit, about);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        Counter::from_arc(Arc::new(Pair {
            old: self.0.register_counter(key, metadata),
            new: newer::with_recorder(|recorder| {
                recorder.register_counter(&newer_key(key), &newer_metadata(metadata))
            }),
        }))
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(Arc::new(Pair {
            old: self.0.register_gauge(key, metadata),
            new: newer::with_recorder(|recorder| {
                recorder.register_gauge(&newer_key(key), &newer_metadata(metadata))
            }),
        }))
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(Arc::new(Pair {
            old: self.0.register_histogram(key, metadata),
            new: newer::with_recorder(|recorder| {
                recorder.register_histogram(&newer_key(key), &newer_metadata(metadata))
            }),
        }))
    }
}

/// One series in both recorders.
struct Pair<Old, New> {
    old: Old,
    new: New,
}

impl CounterFn for Pair<Counter, newer::Counter> {
    fn increment(&self, value: u64) {
        self.old.increment(value);
        self.new.increment(value);
    }

    fn absolute(&self, value: u64) {
        self.old.absolute(value);
        self.new.absolute(value);
    }
}

impl GaugeFn for Pair<Gauge, newer::Gauge> {
    fn increment(&self, value: f64) {
        self.old.increment(value);
        self.new.increment(value);
    }

    fn decrement(&self, value: f64) {
        self.old.decrement(value);
        self.new.decrement(value);
    }

    fn set(&self, value: f64) {
        self.old.set(value);
        self.new.set(value);
    }
}

impl HistogramFn for Pair<Histogram, newer::Histogram> {
    fn record(&self, value: f64) {
        self.old.record(value);
        self.new.record(value);
    }
}

fn description(
    name: &KeyName,
    unit: Option<Unit>,
    about: &str,
) -> (newer::KeyName, Option<newer::Unit>, newer::SharedString) {
    let unit = unit.and_then(|unit| newer::Unit::from_string(unit.as_str()));
    (
        name.as_str().to_owned().into(),
        unit,
        about.to_owned().into(),
    )
}

fn newer_key(key: &Key) -> newer::Key {
    let mut labels = Vec::new();
    for label in key.labels() {
        labels.push(newer::Label::new(
            label.key().to_owned(),
            label.value().to_owned(),
        ));
    }
    newer::Key::from_parts(key.name().to_owned(), labels)
}

/// All our metrics have the level `INFO`.
fn newer_metadata<'a>(metadata: &Metadata<'a>) -> newer::Metadata<'a> {
    newer::Metadata::new(
        metadata.target(),
        newer::Level::INFO,
        metadata.module_path(),
    )
}
