//! Former names, for programs from before the first release.

use std::pin::Pin;

#[doc(hidden)]
#[deprecated(note = "`Admission::admit` is an `async fn`")]
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
