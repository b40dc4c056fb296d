use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::sleep;

use super::*;

/// A source with a number as text. It resumes without reading an unchanged text again.
#[derive(Default)]
struct Store {
    text: &'static str,
    read: &'static str,
    attempts: usize,
    models: Vec<u32>,
}

impl ModelSource for Arc<Mutex<Store>> {
    type Model = u32;

    async fn watch(&mut self, feed: &mut Feed<u32>) -> Result<Infallible, BoxError> {
        self.lock().unwrap().attempts += 1;
        loop {
            let text = self.lock().unwrap().text;
            let read = self.lock().unwrap().read;
            match text {
                "down" => return Err("connection refused".into()),
                "silent" => {}
                "panic in watch" => panic!("{text}"),
                "panic in build" => feed.update::<BoxError>(move || panic!("{text}")).await,
                _ if text == read => feed.confirm(),
                _ => {
                    self.lock().unwrap().read = text;
                    feed.update(|| text.parse()).await;
                }
            }
            sleep(Duration::from_secs(1)).await;
        }
    }
}

struct Bed {
    store: Arc<Mutex<Store>>,
    follower: Follower,
}

impl Bed {
    fn new() -> Self {
        let store = Arc::<Mutex<Store>>::default();
        let shared = Arc::clone(&store);
        let sink = move |model| shared.lock().unwrap().models.push(model);
        let follower = Follower::spawn("store", Arc::clone(&store), sink);
        Self { store, follower }
    }

    async fn after(&self, text: &'static str, seconds: u64) -> SourceStatus {
        self.store.lock().unwrap().text = text;
        sleep(Duration::from_secs(seconds) + Duration::from_millis(1)).await;
        self.follower.status()
    }

    fn models(&self) -> Vec<u32> {
        self.store.lock().unwrap().models.clone()
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_ten_minutes_keeps_the_model_and_is_caught_up() {
    let bed = Bed::new();
    assert_eq!(bed.after("1", 30).await.to_string(), "current, lag 0 s");
    let status = bed.after("down", 600).await.to_string();
    assert_eq!(status, "unavailable, lag 600 s: connection refused");
    assert_eq!(bed.models(), [1]);
    assert!((300..310).contains(&bed.store.lock().unwrap().attempts));
    assert_eq!(bed.after("2", 2).await.to_string(), "current, lag 0 s");
    assert_eq!(bed.models(), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn invalid_content_remains_invalid_after_an_outage() {
    let bed = Bed::new();
    bed.after("1", 1).await;
    bed.after("one", 10).await;
    bed.after("down", 10).await;
    let status = bed.after("one", 10).await.to_string();
    assert_eq!(status, "invalid, lag 30 s: invalid digit found in string");
    assert_eq!(bed.models(), [1]);
}

#[tokio::test(start_paused = true)]
async fn the_lag_of_a_silent_source_grows() {
    let bed = Bed::new();
    assert!(!bed.after("silent", 5).await.has_model());
    assert!(bed.after("1", 1).await.has_model());
    assert_eq!(bed.after("silent", 90).await.lag().as_secs(), 90);
}

#[tokio::test(start_paused = true)]
async fn a_panic_is_reported_and_does_not_stop_the_follower() {
    for text in ["panic in watch", "panic in build"] {
        let bed = Bed::new();
        assert!(bed.after(text, 0).await.to_string().contains(text));
        bed.after("1", 2).await;
        assert_eq!(bed.models(), [1]);
    }
}

#[tokio::test(start_paused = true)]
async fn dropping_the_follower_drops_the_source() {
    let Bed { store, follower } = Bed::new();
    drop(follower);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(Arc::strong_count(&store), 1);
}
