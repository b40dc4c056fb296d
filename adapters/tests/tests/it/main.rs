//! The adapters with real servers.

#![cfg(test)]

mod credentials;
mod decisions;
mod etcd;
mod failover;
mod gateway;
mod kubernetes;
mod manifests;
mod max_lag;
mod replicas;

use std::time::{Duration, Instant};

use portolan::translator::Follower;
use portolan_adapter_examples::local::until;
use portolan_harness::TestError;

type TestResult<T = ()> = Result<T, TestError>;

const PATIENCE: Duration = Duration::from_secs(120);

/// Waits until the status of a source contains a text.
async fn reports(source: &Follower, text: &str) -> TestResult<Duration> {
    until(text, || source.status().to_string().contains(text)).await
}

/// Waits until a source claims to have each change before this call.
async fn confirms(source: &Follower) -> TestResult {
    let start = Instant::now();
    until("a confirmation", || start.elapsed() > source.status().lag())
        .await
        .map(drop)
}

/// Waits until a source is unavailable, and then for `PORTOLAN_OUTAGE_SECONDS`.
async fn outage(source: &Follower) -> TestResult {
    reports(source, "unavailable").await?;
    let seconds = std::env::var("PORTOLAN_OUTAGE_SECONDS").map_or(Ok(0), |text| text.parse())?;
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    println!("the source is {}", source.status());
    assert!(source.status().lag().as_secs() >= seconds);
    Ok(())
}
