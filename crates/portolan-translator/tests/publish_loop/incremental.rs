//! An incremental translator.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use portolan_core::well_known::CLUSTER;
use portolan_core::{Resource, Snapshot, SnapshotBuilder, SnapshotWriter};
use portolan_translator::internal::{PublishLoop, WatchedGroups};
use portolan_translator::{
    BoxError, Change, Extent, IncrementalTranslator, MassDeletion, Outcome, PublishReport,
    Publisher, Stage, Translator,
};
use tokio::time::{advance, sleep};

use crate::bed::{message, ms};
use crate::memory_cache::MemoryCache;

/// The text of each cluster.
type Model = BTreeMap<&'static str, &'static str>;

/// Records the calls: `*` for a full translation, or the details.
#[derive(Clone, Debug, Default)]
struct Recorded(Arc<Mutex<Vec<String>>>);

impl Recorded {
    fn note(&self, what: impl Into<String>) {
        self.0.lock().unwrap().push(what.into());
    }
}

fn cluster(name: &str, text: &str) -> portolan_core::ResourceBuilder {
    Resource::builder(CLUSTER, name, message(text))
}

impl Translator<Model, String> for Recorded {
    type Error = BoxError;

    fn translate(
        &self,
        model: &Model,
        _: &String,
        out: &mut SnapshotBuilder,
    ) -> Result<(), BoxError> {
        self.note("*");
        for (name, text) in model {
            out.insert(cluster(name, text))?;
        }
        Ok(())
    }
}

impl IncrementalTranslator<Model, String> for Recorded {
    type Error = BoxError;
    type Detail = &'static str;

    fn translate_details(
        &self,
        model: &Model,
        _: &String,
        details: &[&&'static str],
        out: &mut SnapshotBuilder,
    ) -> Result<(), BoxError> {
        let names: Vec<_> = details.iter().map(|name| **name).collect();
        self.note(names.join(" "));
        for name in names {
            match (name, model.get(name)) {
                ("unsupported", _) => return Err("unsupported detail".into()),
                ("fatal", _) => panic!("bug in a translator"),
                (_, Some(text)) => drop(out.upsert(cluster(name, text))?),
                (_, None) => drop(out.remove(&CLUSTER, name)),
            }
        }
        Ok(())
    }
}

struct Bed {
    publisher: Publisher<Model, String>,
    cache: Arc<MemoryCache>,
    translator: Recorded,
    model: Model,
}

impl Bed {
    /// A loop that has published clusters `a` and `b`.
    async fn new() -> Self {
        Self::with_max_details(1000).await
    }

    async fn with_max_details(max: usize) -> Self {
        let (cache, translator) = (Arc::new(MemoryCache::default()), Recorded::default());
        let groups = WatchedGroups::none();
        let (publisher, publish_loop) =
            PublishLoop::builder(translator.clone(), cache.clone(), groups)
                .with_incremental_translator(translator.clone())
                .with_max_details(max)
                .build();
        publish_loop.spawn();
        publisher.serve_group(&"edge".to_owned());
        let model = Model::from([("a", "1"), ("b", "1")]);
        let bed = Self {
            publisher,
            cache,
            translator,
            model,
        };
        bed.publisher.update(bed.model.clone()).unwrap();
        bed.publisher.flush().await.unwrap();
        assert_eq!(bed.calls(), ["*"], "the first translation is a full one");
        bed
    }

    fn hand_in(&self, details: &[&'static str]) {
        for detail in details {
            let change = Change::config().with_detail(*detail);
            self.publisher
                .update_with(self.model.clone(), change)
                .unwrap();
        }
    }

    async fn change(
        &mut self,
        name: &'static str,
        text: Option<&'static str>,
    ) -> Arc<PublishReport> {
        match text {
            Some(text) => self.model.insert(name, text),
            None => self.model.remove(name),
        };
        self.hand_in(&[name]);
        self.flush().await
    }

    async fn flush(&self) -> Arc<PublishReport> {
        let reports = self.publisher.flush().await.unwrap();
        Arc::clone(reports.get(&"edge".to_owned()).unwrap())
    }

    /// Returns the calls of the translator since the last call of this method.
    fn calls(&self) -> Vec<String> {
        std::mem::take(&mut self.translator.0.lock().unwrap())
    }

    fn snapshot(&self) -> Snapshot {
        self.cache.get(&"edge".to_owned()).unwrap()
    }

    fn served(&self) -> Vec<String> {
        let snapshot = self.snapshot();
        let text = |r: &Resource| {
            let body = r.body();
            format!("{}={}", r.name(), String::from_utf8_lossy(&body[2..]))
        };
        snapshot.set(&CLUSTER).unwrap().iter().map(text).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn changes_are_applied_to_the_published_snapshot() {
    let mut bed = Bed::new().await;
    let first = bed.snapshot();
    let report = bed.change("c", Some("1")).await;
    assert_eq!(bed.calls(), ["c"]);
    assert_eq!(report.extent, Extent::Details);
    assert_eq!(report.diff[0].added().to_string(), "1 (c)");
    assert_eq!(bed.served(), ["a=1", "b=1", "c=1"]);

    bed.change("a", None).await;
    bed.change("b", Some("2")).await;
    assert_eq!(bed.served(), ["b=2", "c=1"]);
    let held = |snapshot: &Snapshot, name| {
        snapshot
            .lookup(&CLUSTER, name)
            .present()
            .map(Resource::version)
            .cloned()
    };
    assert_ne!(held(&first, "b"), held(&bed.snapshot(), "b"));
}

#[tokio::test(start_paused = true)]
async fn a_detail_of_another_type_causes_a_full_translation() {
    let mut bed = Bed::new().await;
    bed.model.extend([("c", "1"), ("d", "1")]);
    bed.hand_in(&["c"]);
    let mistyped = Change::config().with_detail(String::from("d"));
    let model = bed.model.clone();
    bed.publisher.update_with(model, mistyped).unwrap();
    assert_eq!(bed.flush().await.extent, Extent::Everything);
    assert_eq!(bed.served(), ["a=1", "b=1", "c=1", "d=1"]);
}

#[tokio::test(start_paused = true)]
async fn details_of_simultaneous_changes_are_translated_together() {
    let bed = Bed::new().await;
    bed.hand_in(&["a", "b", "a"]);
    bed.flush().await;
    assert_eq!(bed.calls(), ["a b a"]);
}

#[tokio::test(start_paused = true)]
async fn a_change_without_a_detail_is_translated_in_full() {
    let bed = Bed::new().await;
    bed.hand_in(&["a"]);
    bed.publisher.update(bed.model.clone()).unwrap();
    bed.flush().await;
    assert_eq!(bed.calls(), ["*"]);
}

#[tokio::test(start_paused = true)]
async fn after_an_error_the_group_is_translated_in_full() {
    let mut bed = Bed::new().await;
    bed.model.insert("c", "1");
    bed.hand_in(&["a", "unsupported"]);
    let report = bed.flush().await;
    assert_eq!(bed.calls(), ["a unsupported", "*"]);
    assert_eq!(report.extent, Extent::Everything);
    assert_eq!(bed.served(), ["a=1", "b=1", "c=1"]);
    bed.change("d", Some("1")).await;
    assert_eq!(bed.calls(), ["d"]);
}

#[tokio::test(start_paused = true)]
async fn after_a_panic_the_next_change_is_translated_in_full() {
    let mut bed = Bed::new().await;
    bed.model.insert("c", "1");
    bed.hand_in(&["c", "fatal"]);
    let report = bed.flush().await;
    assert_matches!(
        report.outcome,
        Outcome::Panicked {
            stage: Stage::Translate,
            ..
        }
    );
    assert_eq!(report.extent, Extent::Details);
    assert_eq!(bed.served(), ["a=1", "b=1"]);
    bed.calls();
    bed.change("d", Some("1")).await;
    assert_eq!(bed.calls(), ["*"]);
    assert_eq!(bed.served(), ["a=1", "b=1", "c=1", "d=1"]);
}

#[tokio::test(start_paused = true)]
async fn gates_also_check_incremental_translations() {
    let mut bed = Bed::new().await;
    bed.model.clear();
    bed.hand_in(&["a", "b"]);
    let report = bed.flush().await;
    let Outcome::Denied(refusal) = &report.outcome else {
        panic!("{:?}", report.outcome);
    };
    assert!(refusal.reason().is::<MassDeletion>());
    assert_eq!(
        report.diff[0].removed().total(),
        2,
        "the report lists the removed clusters"
    );
    assert_eq!(bed.served(), ["a=1", "b=1"]);
}

#[tokio::test(start_paused = true)]
async fn changes_are_not_applied_to_a_snapshot_of_another_publisher() {
    let mut bed = Bed::new().await;
    let mut foreign = bed.snapshot().edit();
    foreign.upsert(cluster("foreign", "1")).unwrap();
    let _ = bed.cache.set(&"edge".to_owned(), foreign.build());
    bed.change("c", Some("1")).await;
    assert_eq!(bed.calls(), ["*"]);
    assert_eq!(bed.served(), ["a=1", "b=1", "c=1"]);
    bed.change("d", Some("1")).await;
    assert_eq!(bed.calls(), ["d"]);
}

#[tokio::test(start_paused = true)]
async fn changes_are_not_applied_to_a_restored_old_snapshot() {
    let mut bed = Bed::new().await;
    let old = bed.snapshot();
    bed.change("c", Some("1")).await;
    let _ = bed.cache.set(&"edge".to_owned(), old);
    bed.calls();
    bed.change("d", Some("1")).await;
    assert_eq!(bed.calls(), ["*"]);
    assert_eq!(bed.served(), ["a=1", "b=1", "c=1", "d=1"]);
}

#[tokio::test(start_paused = true)]
async fn a_detail_without_an_effect_is_not_published() {
    let bed = Bed::new().await;
    let first = bed.snapshot();
    bed.hand_in(&["a"]);
    let report = bed.flush().await;
    assert_matches!(report.outcome, Outcome::Unchanged { generation, .. } if generation.get() == 1);
    assert!(report.diff.is_empty());
    assert_eq!(bed.snapshot().id(), first.id());
    bed.hand_in(&["b"]);
    bed.flush().await;
    assert_eq!(bed.calls(), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_group_with_too_many_details_is_translated_in_full() {
    let bed = Bed::with_max_details(2).await;
    bed.hand_in(&["a", "b", "a"]);
    bed.flush().await;
    assert_eq!(bed.calls(), ["*"]);
    bed.hand_in(&["a", "b"]);
    bed.flush().await;
    assert_eq!(bed.calls(), ["a b"]);
}

#[tokio::test(start_paused = true)]
async fn details_accumulate_during_the_debounce() {
    let bed = Bed::new().await;
    sleep(ms(1)).await;
    for detail in ["a", "b"] {
        bed.hand_in(&[detail]);
        advance(ms(30)).await;
    }
    bed.flush().await;
    assert_eq!(bed.calls(), ["a b"]);
}
