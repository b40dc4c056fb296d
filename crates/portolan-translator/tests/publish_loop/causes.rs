//! The errors of translators and gates keep their causes.

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use portolan_core::SnapshotBuilder;
use portolan_translator::internal::{PublishLoop, WatchedGroups};
use portolan_translator::{BoxError, Gate, GateError, Proposal, Publisher};

use crate::memory_cache::MemoryCache;

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Context(&'static str, #[source] BoxError);

/// The middle message already includes its cause.
fn nested() -> BoxError {
    let address = Context("address: no port", "no port".into());
    Context("service web", address.into()).into()
}

#[derive(Debug)]
struct Denies;

impl Gate<String> for Denies {
    fn check(&self, _: &Proposal<'_, String>) -> Result<(), GateError> {
        Err(GateError::new(nested()))
    }
}

/// Returns the result of the translator.
type Model = fn() -> Result<(), BoxError>;

fn start() -> Publisher<Model, String> {
    let translate = |model: &Model, _: &String, _: &mut SnapshotBuilder| model();
    let cache = Arc::new(MemoryCache::default());
    let (publisher, publish_loop) = PublishLoop::builder(translate, cache, WatchedGroups::none())
        .with_gate(Denies)
        .build();
    publish_loop.spawn();
    publisher.serve_group(&"edge".to_owned());
    publisher
}

#[tokio::test(start_paused = true)]
async fn publish_validate_and_the_status_show_each_cause_once() {
    let publisher = start();
    let fails: Model = || Err(nested());
    let is_denied: Model = || Ok(());
    for model in [fails, is_denied] {
        let validated = publisher.validate(model, ["edge".to_owned()]).await;
        let published = publisher.publish(model).await;
        for text in [
            validated.unwrap_err().to_string(),
            format!("{:?}", published.unwrap_err()),
            publisher.status().problems()[0].reason.to_string(),
        ] {
            assert!(text.ends_with("service web: address: no port"), "{text}");
        }
    }
}

#[derive(Debug)]
struct Unprintable;

impl fmt::Display for Unprintable {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        panic!("a bug in Display")
    }
}

impl Error for Unprintable {}

#[tokio::test(start_paused = true)]
async fn the_loop_survives_an_error_whose_message_panics() {
    let publisher = start();
    let model: Model = || Err(Unprintable.into());
    let error = publisher.publish(model).await.unwrap_err();
    assert!(error.to_string().ends_with("a bug in Display"), "{error}");
    publisher.flush().await.unwrap();
}
