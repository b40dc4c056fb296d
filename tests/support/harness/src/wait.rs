use std::fmt::Display;
use std::time::Duration;

use tokio::time::Instant;

use crate::TestError;

/// A condition did not become true in time.
#[derive(Debug)]
pub struct WaitError {
    /// The condition, and its last error.
    pub message: String,
}

impl Display for WaitError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for WaitError {}

/// Repeats a check until it returns `Ok`. After the timeout it returns the last error.
///
/// # Errors
/// The condition did not become true in time.
pub async fn eventually<T, E: Display, F: Future<Output = Result<T, E>>>(
    what: &str,
    within: Duration,
    mut check: impl FnMut() -> F,
) -> Result<T, WaitError> {
    let deadline = Instant::now() + within;
    loop {
        match check().await {
            Ok(value) => return Ok(value),
            Err(last) if Instant::now() > deadline => {
                let message = format!("{what}: not within {within:?}; last: {last}");
                return Err(WaitError { message });
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}

/// Fails with `otherwise` unless the condition holds.
pub fn ensure(condition: bool, otherwise: impl Into<TestError>) -> Result<(), TestError> {
    condition.then_some(()).ok_or_else(|| otherwise.into())
}
