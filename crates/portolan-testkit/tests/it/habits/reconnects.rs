//! Changes of one type, during some of which the client is disconnected.

use std::time::Duration;

use portolan_core::{Resource, Snapshot, TypeUrl};
use portolan_testkit::fixture::Fixture;
use portolan_testkit::{Pair, PlainClient, TestSource};
use proptest::prelude::*;
use proptest::sample::select;

/// The time between two steps.
pub(super) const PAUSE: Duration = Duration::from_secs(10);

/// The next publication, and how the client reaches it.
#[derive(Clone, Debug)]
pub(super) struct Step {
    link: Link,
    contents: [Content; 2],
}

#[derive(Clone, Copy, Debug)]
enum Link {
    Stays,
    Reconnects,
    /// The server forgets the previous stream.
    Restarts,
}

/// There are few contents, so that histories often return to earlier versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    Absent,
    Valid,
    Invalid,
}

pub(super) fn histories() -> impl Strategy<Value = Vec<Step>> {
    let link = select(vec![Link::Stays, Link::Reconnects, Link::Restarts]);
    let content = || select(vec![Content::Absent, Content::Valid, Content::Invalid]);
    let step = (link, [content(), content()]).prop_map(|(link, contents)| Step { link, contents });
    prop::collection::vec(step, 1..10)
}

impl Step {
    pub(super) fn is_valid(&self) -> bool {
        !self.contents.contains(&Content::Invalid)
    }

    /// Publishes the contents. Returns whether the client has a new stream, on which it has to subscribe.
    pub(super) fn take(
        &self,
        url: &TypeUrl,
        source: &TestSource,
        pair: &mut Pair<PlainClient>,
    ) -> bool {
        let is_first = source.snapshot().is_none();
        let mut snapshot = Snapshot::builder();
        for (name, content) in ["a", "b"].into_iter().zip(self.contents) {
            let resource = match content {
                Content::Absent => continue,
                Content::Valid => Fixture::new(url, name),
                Content::Invalid => Fixture::new(url, name).bad(),
            };
            snapshot.insert(resource.into()).expect("the names differ");
        }
        source.publish(snapshot.build());
        match self.link {
            Link::Stays => return is_first,
            Link::Reconnects => pair.connect(),
            Link::Restarts => pair.connect_to(source),
        }
        true
    }
}

pub(super) fn is_invalid(resource: &Resource) -> bool {
    resource.body().ends_with(b"bad")
}
