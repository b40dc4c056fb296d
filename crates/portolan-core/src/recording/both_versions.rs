//! Records to version 0.24 of the facade and to version 0.25. A program's exporter installs a recorder for only one of them.

use std::sync::Arc;

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};
use metrics_0_24 as older;

/// Has the recorder of version 0.25, and looks up the other one in each call.
pub(super) struct BothVersions<'a>(pub(super) &'a dyn Recorder);

impl Recorder for BothVersions<'_> {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, about: SharedString) {
        let (old_name, old_unit, old_about) = description(&name, unit, &about);
        older::with_recorder(|recorder| recorder.describe_counter(old_name, old_unit, old_about));
        self.0.describe_counter(name, unit, about);
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, about: SharedString) {
        let (old_name, old_unit, old_about) = description(&name, unit, &about);
        older::with_recorder(|recorder| recorder.describe_gauge(old_name, old_unit, old_about));
        self.0.describe_gauge(name, unit, about);
    }

    fn describe_histogram(&self, name: KeyName, unit: Option<Unit>, about: SharedString) {
        let (old_name, old_unit, old_about) = description(&name, unit, &about);
        older::with_recorder(|recorder| recorder.describe_histogram(old_name, old_unit, old_about));
        self.0.describe_histogram(name, unit, about);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        Counter::from_arc(Arc::new(Pair {
            current: self.0.register_counter(key, metadata),
            older: older::with_recorder(|recorder| {
                recorder.register_counter(&older_key(key), &older_metadata(metadata))
            }),
        }))
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(Arc::new(Pair {
            current: self.0.register_gauge(key, metadata),
            older: older::with_recorder(|recorder| {
                recorder.register_gauge(&older_key(key), &older_metadata(metadata))
            }),
        }))
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(Arc::new(Pair {
            current: self.0.register_histogram(key, metadata),
            older: older::with_recorder(|recorder| {
                recorder.register_histogram(&older_key(key), &older_metadata(metadata))
            }),
        }))
    }
}

/// One series in both recorders.
struct Pair<Current, Older> {
    current: Current,
    older: Older,
}

impl CounterFn for Pair<Counter, older::Counter> {
    fn increment(&self, value: u64) {
        self.current.increment(value);
        self.older.increment(value);
    }

    fn absolute(&self, value: u64) {
        self.current.absolute(value);
        self.older.absolute(value);
    }
}

impl GaugeFn for Pair<Gauge, older::Gauge> {
    fn increment(&self, value: f64) {
        self.current.increment(value);
        self.older.increment(value);
    }

    fn decrement(&self, value: f64) {
        self.current.decrement(value);
        self.older.decrement(value);
    }

    fn set(&self, value: f64) {
        self.current.set(value);
        self.older.set(value);
    }
}

impl HistogramFn for Pair<Histogram, older::Histogram> {
    fn record(&self, value: f64) {
        self.current.record(value);
        self.older.record(value);
    }
}

fn description(
    name: &KeyName,
    unit: Option<Unit>,
    about: &str,
) -> (older::KeyName, Option<older::Unit>, older::SharedString) {
    let unit = unit.and_then(|unit| older::Unit::from_string(unit.as_str()));
    (
        name.as_str().to_owned().into(),
        unit,
        about.to_owned().into(),
    )
}

fn older_key(key: &Key) -> older::Key {
    let mut labels = Vec::new();
    for label in key.labels() {
        labels.push(older::Label::new(
            label.key().to_owned(),
            label.value().to_owned(),
        ));
    }
    older::Key::from_parts(key.name().to_owned(), labels)
}

/// All our metrics have the level `INFO`.
fn older_metadata<'a>(metadata: &Metadata<'a>) -> older::Metadata<'a> {
    older::Metadata::new(
        metadata.target(),
        older::Level::INFO,
        metadata.module_path(),
    )
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    /// Defines a recorder for one version of the facade. It adds up the counter `requests` with the label `kind="a"`.
    macro_rules! recorder {
        ($name:ident, $facade:ident) => {
            #[derive(Default)]
            struct $name(Arc<AtomicU64>);

            #[rustfmt::skip]
            impl $facade::Recorder for $name {
                fn describe_counter(&self, _: $facade::KeyName, _: Option<$facade::Unit>, _: $facade::SharedString) {}
                fn describe_gauge(&self, _: $facade::KeyName, _: Option<$facade::Unit>, _: $facade::SharedString) {}
                fn describe_histogram(&self, _: $facade::KeyName, _: Option<$facade::Unit>, _: $facade::SharedString) {}

                fn register_counter(&self, key: &$facade::Key, _: &$facade::Metadata<'_>) -> $facade::Counter {
                    assert_eq!(*key, $facade::Key::from_parts("requests", vec![$facade::Label::new("kind", "a")]));
                    $facade::Counter::from_arc(Arc::<AtomicU64>::clone(&self.0))
                }

                fn register_gauge(&self, _: &$facade::Key, _: &$facade::Metadata<'_>) -> $facade::Gauge {
                    $facade::Gauge::noop()
                }

                fn register_histogram(&self, _: &$facade::Key, _: &$facade::Metadata<'_>) -> $facade::Histogram {
                    $facade::Histogram::noop()
                }
            }
        };
    }

    recorder!(CurrentRecorder, metrics);
    recorder!(OlderRecorder, older);

    #[test]
    fn a_metric_reaches_the_recorders_of_both_versions() {
        let current_recorder = CurrentRecorder::default();
        let older_recorder = OlderRecorder::default();
        let _current_guard = metrics::set_default_local_recorder(&current_recorder);
        let _older_guard = older::set_default_local_recorder(&older_recorder);
        crate::recording::counter!("requests", "kind" => "a").increment(3);
        assert_eq!(current_recorder.0.load(Ordering::Relaxed), 3);
        assert_eq!(older_recorder.0.load(Ordering::Relaxed), 3);
    }
}
