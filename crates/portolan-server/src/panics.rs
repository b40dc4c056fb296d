//! Runs external code and catches its panics.

use std::cell::OnceCell;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use portolan_core::Node;
use portolan_core::internal::catch_panic;
use portolan_engine::SessionConfig;

use crate::limited_line::Limited;
use crate::text::{MAX_LOGGED, cut};

tokio::task_local! {
    /// The node of the stream that this task serves. Hooks such as NACK readers do not receive their stream, and a
    /// `warn` filter disables the span that names it.
    static NODE: OnceCell<Arc<Node>>;
}

/// Logs panics. A client may be able to cause one with each request. Clones share the limit for the lines.
#[derive(Clone, Debug, Default)]
pub(crate) struct Panics(Arc<Limited>);

impl Panics {
    /// Runs external code with [`catch_panic`]. Logs a panic and returns `None`.
    pub(crate) fn contain<T>(&self, what: &'static str, run: impl FnOnce() -> T) -> Option<T> {
        catch_panic(run)
            .inspect_err(|panic| self.log(what, panic))
            .ok()
    }

    /// Like [`contain`](Self::contain), for a future.
    pub(crate) fn contain_future<F: Future>(
        &self,
        what: &'static str,
        future: F,
    ) -> impl Future<Output = Option<F::Output>> + use<F> {
        let panics = self.clone();
        // An `async fn` that pins its argument would store the future twice.
        let mut future = Box::pin(future);
        poll_fn(
            move |cx| match panics.contain(what, || future.as_mut().poll(cx)) {
                Some(poll) => poll.map(Some),
                None => Poll::Ready(None),
            },
        )
    }

    fn log(&self, what: &'static str, panic: &str) {
        let panic = cut(panic, 1024);
        self.0.write(panic, |suppressed| {
            let node = NODE.try_with(|node| node.get().cloned()).ok().flatten();
            let node = node.as_ref().map(|node| cut(node.id(), MAX_LOGGED));
            tracing::error!(node, panic, suppressed, "{what} panicked")
        });
    }
}

/// Wraps a stream's task, so that it can call [`name_node_in_panics`].
pub(crate) fn node_scope<F: Future>(task: F) -> impl Future<Output = F::Output> {
    NODE.scope(OnceCell::new(), task)
}

/// Adds the node to the log lines of this task's later panics.
pub(crate) fn name_node_in_panics(node: &Arc<Node>) {
    let _ = NODE.try_with(|cell| cell.set(Arc::clone(node)));
}

/// Makes the NACK readers of all types log their panics.
pub(crate) fn log_nack_readers(session: SessionConfig) -> SessionConfig {
    let panics = Panics::default();
    let mut types = session.types().clone();
    for resource_type in session.types().iter().cloned() {
        let panics = panics.clone();
        types = types
            .with(resource_type.reporting_panics(move |panic| panics.log("a NACK reader", panic)));
    }
    session.with_types(types)
}
