use std::sync::Arc;

use portolan_core::{Node, Peer};

/// The notifications for the observers of a group.
///
/// A *run* is the time from a group's first stream to its last. One thread at a time notifies the observers, without
/// the group's lock. If a run begins or ends in the meantime, this thread also sends that notification. Only the
/// current run is stored, so a client that reconnects repeatedly uses no additional memory.
#[derive(Debug, Default)]
pub(super) struct Lifecycle {
    run: Option<Run>,
    runs: u64,
    /// The run whose start was reported but whose end was not.
    reported: Option<u64>,
    notifying: bool,
}

#[derive(Debug)]
pub(super) struct Run {
    number: u64,
    /// The node that opened the first stream. Removed after the notification.
    node: Option<Box<(Arc<Node>, Peer)>>,
}

#[derive(Debug)]
pub(super) enum Event {
    FirstNode(Arc<Node>, Peer),
    LastNodeLeft,
}

impl Lifecycle {
    pub(super) fn begin(&mut self, node: Arc<Node>, peer: Peer) {
        self.runs += 1;
        self.run = Some(Run {
            number: self.runs,
            node: Some(Box::new((node, peer))),
        });
    }

    pub(super) fn end(&mut self) -> Option<Run> {
        self.run.take()
    }

    /// Returns the next notification, unless another thread is sending one. Call [`proceed`](Self::proceed) after
    /// sending it.
    pub(super) fn claim(&mut self) -> Option<Event> {
        if self.notifying { None } else { self.proceed() }
    }

    /// Returns the next notification. If there is none, this thread stops sending them.
    pub(super) fn proceed(&mut self) -> Option<Event> {
        let event = self.next();
        self.notifying = event.is_some();
        event
    }

    /// Whether all notifications were sent and the group has no run.
    pub(super) fn is_settled(&self) -> bool {
        self.run.is_none() && self.reported.is_none() && !self.notifying
    }

    fn next(&mut self) -> Option<Event> {
        let present = self.run.as_ref().map(|run| run.number);
        if self.reported == present {
            return None;
        }
        if self.reported.take().is_some() {
            return Some(Event::LastNodeLeft);
        }
        let run = self.run.as_mut()?;
        self.reported = Some(run.number);
        let (node, peer) = *run.node.take()?;
        Some(Event::FirstNode(node, peer))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn node(id: &str) -> Arc<Node> {
        Arc::new(Node::new(id))
    }

    fn first(event: Option<Event>) -> String {
        match event {
            Some(Event::FirstNode(node, _)) => node.id().to_owned(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_one_thread_notifies_the_observers() {
        let mut lifecycle = Lifecycle::default();
        lifecycle.begin(node("a"), Peer::unknown());
        assert_eq!(first(lifecycle.claim()), "a");
        lifecycle.end();
        assert!(
            lifecycle.claim().is_none(),
            "another thread is sending notifications"
        );
        assert_matches!(lifecycle.proceed(), Some(Event::LastNodeLeft));
        assert!(lifecycle.proceed().is_none());
        assert!(lifecycle.is_settled());
    }

    #[test]
    fn a_run_that_ends_before_its_notification_is_skipped() {
        let mut lifecycle = Lifecycle::default();
        lifecycle.begin(node("a"), Peer::unknown());
        assert_eq!(first(lifecycle.claim()), "a");
        for id in ["b", "c"] {
            lifecycle.end();
            lifecycle.begin(node(id), Peer::unknown());
        }
        assert_matches!(lifecycle.proceed(), Some(Event::LastNodeLeft));
        assert_eq!(first(lifecycle.proceed()), "c");
        assert!(lifecycle.proceed().is_none());
        assert!(!lifecycle.is_settled());
    }
}
