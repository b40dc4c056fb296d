//! The body of a resource under construction.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;

use super::entry_bytes::{EntryBytes, MIN_LARGE_LEN};
use super::{Composed, Entries, Resource, Segment};
use crate::digest::Digest;

/// Both forms of the same bytes give the same version and the same entry.
#[derive(Clone)]
pub(super) enum Body {
    Whole(Bytes),
    /// Only for a large route configuration.
    Segments {
        segments: Arc<[Arc<Segment>]>,
        len: usize,
    },
}

impl Body {
    pub(super) fn of(resource: &Resource) -> Self {
        match Composed::if_divided(resource) {
            Some(composed) => Self::of_segments(Arc::clone(composed.segments())),
            None => Self::Whole(resource.body()),
        }
    }

    pub(super) fn of_segments(segments: Arc<[Arc<Segment>]>) -> Self {
        let len = segments.iter().map(|segment| segment.bytes().len()).sum();
        if len >= MIN_LARGE_LEN {
            return Self::Segments { segments, len };
        }
        let mut body = Vec::with_capacity(len);
        for segment in segments.iter() {
            body.extend_from_slice(segment.bytes());
        }
        Self::Whole(body.into())
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Whole(bytes) => bytes.len(),
            Self::Segments { len, .. } => *len,
        }
    }

    pub(super) fn add_to(&self, digest: Digest) -> Digest {
        match self {
            Self::Whole(bytes) => digest.field(bytes),
            Self::Segments { segments, len } => {
                digest.joined_field(*len, segments.iter().map(|segment| segment.bytes()))
            }
        }
    }

    /// Whether the entries of a resource have this body. The comparison joins nothing.
    pub(super) fn is_in(&self, entries: &Entries) -> bool {
        if self.len() != entries.bytes.len() - entries.body_at {
            return false;
        }
        match &entries.bytes {
            EntryBytes::Whole(entry) => self.equals_bytes(&entry[entries.body_at..]),
            EntryBytes::Routes(routes) => match routes.if_divided() {
                Some(composed) => self.equals_segments(composed.segments()),
                None => self.equals_bytes(&routes.undivided_body()),
            },
        }
    }

    fn equals_bytes(&self, other: &[u8]) -> bool {
        match self {
            Self::Whole(bytes) => bytes[..] == *other,
            Self::Segments { segments, .. } => join_to(segments, other),
        }
    }

    fn equals_segments(&self, other: &[Arc<Segment>]) -> bool {
        match self {
            Self::Whole(bytes) => join_to(other, bytes),
            // The process has one segment for the same bytes.
            Self::Segments { segments, .. } => {
                let own = segments.iter().map(Arc::as_ptr);
                own.eq(other.iter().map(Arc::as_ptr))
            }
        }
    }
}

/// For the pool. The two forms of one body have different hashes, which only costs a second copy of the resource.
impl Hash for Body {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Whole(bytes) => bytes.hash(state),
            Self::Segments { segments, .. } => {
                for segment in segments.iter() {
                    Arc::as_ptr(segment).hash(state);
                }
            }
        }
    }
}

/// Whether the joined segments would be these bytes.
fn join_to(segments: &[Arc<Segment>], bytes: &[u8]) -> bool {
    let mut segments = segments.iter();
    let rest = segments.try_fold(bytes, |rest, segment| rest.strip_prefix(segment.bytes()));
    rest.is_some_and(<[u8]>::is_empty)
}

/// The length of [`Resource::body`], without joining the segments of a route configuration.
#[must_use]
pub fn body_len(resource: &Resource) -> usize {
    let entries = &resource.0.entries;
    entries.bytes.len() - entries.body_at
}
