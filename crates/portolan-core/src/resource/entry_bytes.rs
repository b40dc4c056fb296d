//! The buffer of a resource. That of a replaced route configuration shares its virtual hosts with all others.
//!
//! In a mesh, each sidecar has a route configuration of its own, with 100 of the same 2,000 virtual hosts. The histories keep
//! up to 16 versions of each. As a whole, one version takes 20 kB. As a list of shared hosts it takes 800 bytes, and the rare
//! reader of an old version, such as a rollback, gets a joined copy.

use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;

use super::Segment;
use crate::TypeUrl;
use crate::internal::{lock, split_at_hosts};
use crate::well_known::ROUTE;

/// A shorter route configuration stays whole, because its list would save little.
const MIN_SHARING_LEN: usize = 2048;

#[derive(Debug)]
pub(crate) enum EntryBytes {
    Whole(Bytes),
    Routes(Box<Routes>),
}

/// The entry of a large route configuration.
#[derive(Debug)]
pub(crate) struct Routes {
    len: usize,
    form: Mutex<Form>,
}

#[derive(Debug)]
enum Form {
    Whole {
        bytes: Bytes,
        /// Set if the body was joined from segments, or once a check or a store has divided it.
        segments: Option<Arc<[Arc<Segment>]>>,
    },
    Segments {
        /// The bytes before the body.
        head: Box<[u8]>,
        segments: Arc<[Arc<Segment>]>,
        /// The joined copy, for as long as a reader or a response has it.
        joined: Weak<Vec<u8>>,
    },
}

/// Lets `Bytes` own a joined copy.
struct Joined(Arc<Vec<u8>>);

impl EntryBytes {
    /// `segments` are those of the body, if the caller has them.
    pub(crate) fn of_resource(
        type_url: &TypeUrl,
        bytes: Bytes,
        segments: Option<Arc<[Arc<Segment>]>>,
    ) -> Self {
        if bytes.len() < MIN_SHARING_LEN || *type_url != ROUTE {
            return Self::Whole(bytes);
        }
        Self::Routes(Box::new(Routes {
            len: bytes.len(),
            form: Mutex::new(Form::Whole { bytes, segments }),
        }))
    }

    /// The entry of a route configuration that has never been whole. `head` has the bytes before the body.
    pub(crate) fn of_segments(head: &[u8], body_len: usize, segments: Arc<[Arc<Segment>]>) -> Self {
        Self::Routes(Box::new(Routes {
            len: head.len() + body_len,
            form: Mutex::new(Form::Segments {
                head: head.into(),
                segments,
                joined: Weak::new(),
            }),
        }))
    }

    /// The segments of the body, if it is a large route configuration.
    pub(crate) fn segments(&self, body_at: usize) -> Option<Arc<[Arc<Segment>]>> {
        let Self::Routes(routes) = self else {
            return None;
        };
        let mut form = lock(&routes.form);
        let segments = match &mut *form {
            Form::Whole { bytes, segments } => {
                segments.get_or_insert_with(|| divide(&bytes[body_at..]))
            }
            Form::Segments { segments, .. } => segments,
        };
        Some(Arc::clone(segments))
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Whole(bytes) => bytes.len(),
            Self::Routes(routes) => routes.len,
        }
    }

    /// Lends the bytes. A clone of `Bytes` costs more, because the first one allocates a reference count.
    #[inline]
    pub(crate) fn read<T>(&self, reader: impl FnOnce(&Bytes) -> T) -> T {
        let joined;
        let bytes = match self {
            Self::Whole(bytes) => bytes,
            Self::Routes(routes) => {
                joined = routes.bytes();
                &joined
            }
        };
        reader(bytes)
    }

    /// Replaces the bytes of a large route configuration by shared segments. The content stays the same.
    pub(crate) fn share_hosts(&self, body_at: usize) {
        let Self::Routes(routes) = self else {
            return;
        };
        let mut form = lock(&routes.form);
        let Form::Whole { bytes, segments } = &mut *form else {
            return;
        };
        let (head, body) = bytes.split_at(body_at);
        *form = Form::Segments {
            head: head.into(),
            segments: segments.take().unwrap_or_else(|| divide(body)),
            joined: Weak::new(),
        };
    }
}

impl Default for EntryBytes {
    fn default() -> Self {
        Self::Whole(Bytes::new())
    }
}

impl Routes {
    fn bytes(&self) -> Bytes {
        match &mut *lock(&self.form) {
            Form::Whole { bytes, .. } => bytes.clone(),
            Form::Segments {
                head,
                segments,
                joined,
            } => {
                if let Some(in_use) = joined.upgrade() {
                    return Bytes::from_owner(Joined(in_use));
                }
                let mut bytes = Vec::with_capacity(self.len);
                bytes.extend_from_slice(head);
                for segment in segments.iter() {
                    bytes.extend_from_slice(segment.bytes());
                }
                let bytes = Arc::new(bytes);
                *joined = Arc::downgrade(&bytes);
                Bytes::from_owner(Joined(bytes))
            }
        }
    }
}

impl AsRef<[u8]> for Joined {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

fn divide(body: &[u8]) -> Arc<[Arc<Segment>]> {
    let segments = split_at_hosts(body).into_iter();
    segments.map(Segment::shared).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::well_known::CLUSTER;
    use crate::{EntryForm, Resource, ResourceSet};

    /// A route configuration with a host of 100 bytes for each number.
    fn routes(hosts: std::ops::Range<u8>) -> Resource {
        let mut body = b"\x0a\x01r".to_vec();
        for host in hosts {
            body.extend([0x12, 100]);
            body.extend([host; 100]);
        }
        Resource::builder(ROUTE, "r", body).build().unwrap()
    }

    fn segments(resource: &Resource) -> Option<Vec<Arc<Segment>>> {
        let EntryBytes::Routes(routes) = &resource.0.entries.bytes else {
            return None;
        };
        match &*lock(&routes.form) {
            Form::Whole { .. } => None,
            Form::Segments { segments, .. } => Some(segments.to_vec()),
        }
    }

    #[test]
    fn replaced_route_configurations_share_their_equal_hosts() {
        let versions = [routes(0..30), routes(10..40), routes(20..50)];
        let sets = versions
            .clone()
            .map(|routes| ResourceSet::new([routes]).unwrap());
        sets[0].release_encodings(&sets[1]);
        sets[1].release_encodings(&sets[2]);
        let [first, second, current] = versions.each_ref().map(segments);
        assert!(Arc::ptr_eq(&first.unwrap()[11], &second.unwrap()[1]));
        assert!(current.is_none());
    }

    #[test]
    fn a_route_configuration_that_the_next_set_still_has_stays_whole() {
        let kept = routes(0..30);
        let other = |body| Resource::builder(ROUTE, "other", body).build().unwrap();
        let old = ResourceSet::new([kept.clone(), other("1")]).unwrap();
        old.release_encodings(&ResourceSet::new([kept.clone(), other("2")]).unwrap());
        assert!(segments(&kept).is_none());
    }

    #[test]
    fn only_a_version_that_is_the_hash_of_a_plain_body_counts_as_one() {
        let builder = Resource::builder(ROUTE, "r", "body");
        let hashed = builder.clone().build().unwrap();
        let has_hash =
            |builder: crate::ResourceBuilder| builder.build().unwrap().is_plain_with_hash();
        assert!(hashed.is_plain_with_hash());
        // A restored resource has its stored version as one of its own.
        assert!(has_hash(builder.clone().version(hashed.version().clone())));
        assert!(!has_hash(builder.clone().version("0".repeat(32))));
        assert!(!has_hash(builder.clone().alias("other")));
        assert!(!has_hash(builder.clone().on_demand(true)));
        assert!(!has_hash(builder.ttl(std::time::Duration::from_secs(9))));
    }

    #[test]
    fn readers_share_one_joined_copy_and_free_it() {
        let resource = routes(0..30);
        resource.share_hosts();
        let body = resource.body();
        assert_eq!(body.as_ptr(), resource.body().as_ptr());
        drop(body);
        let EntryBytes::Routes(routes) = &resource.0.entries.bytes else {
            panic!("the route configuration is large");
        };
        let form = lock(&routes.form);
        assert!(matches!(&*form, Form::Segments { joined, .. } if joined.strong_count() == 0));
    }

    proptest! {
        /// The oracle is a resource that stays whole. The body need not be a valid message.
        #[test]
        fn sharing_changes_no_byte(
            fields in prop::collection::vec((1..4_u8, prop::collection::vec(any::<u8>(), 0..128)), 0..80),
            tail in prop::collection::vec(any::<u8>(), 0..4),
            is_route in any::<bool>(),
        ) {
            let mut body = Vec::new();
            for (number, content) in fields {
                body.extend([number << 3 | 2, content.len() as u8]);
                body.extend(content);
            }
            body.extend(tail);
            let builder = Resource::builder(if is_route { ROUTE } else { CLUSTER }, "r", body);
            let whole = builder.clone().build().unwrap();
            let shared = builder.clone().build().unwrap();
            shared.share_hosts();
            prop_assert_eq!(shared.body(), whole.body());
            for form in [EntryForm::Sotw, EntryForm::Delta] {
                prop_assert_eq!(shared.entry(form), whole.entry(form));
                prop_assert_eq!(shared.entry_len(form), whole.entry_len(form));
            }
            if let Some(segments) = whole.segments() {
                let joined = Resource::of_segments("r".into(), whole.version().as_str(), segments).unwrap();
                prop_assert_eq!((joined.identity(), joined.element()), (whole.identity(), whole.element()));
                prop_assert_eq!(joined.body(), whole.body());
                for form in [EntryForm::Sotw, EntryForm::Delta] {
                    prop_assert_eq!(joined.entry(form), whole.entry(form));
                    prop_assert_eq!(joined.entry_len(form), whole.entry_len(form));
                }
            }
            prop_assert!(builder.build_onto(Some(&shared)).unwrap().is_same_value(&shared));
        }
    }
}
