//! The buffer of a resource. That of a replaced route configuration shares its virtual hosts with all others.
//!
//! In a mesh, each sidecar has a route configuration of its own, with 100 of the same 2,000 virtual hosts. The histories keep
//! up to 16 versions of each. As a whole, one version takes 20 kB. As a list of shared hosts it takes 800 bytes, and the rare
//! reader of an old version, such as a rollback, gets a joined copy.

use std::sync::{Arc, LazyLock, Mutex, Weak};

use bytes::Bytes;

use crate::TypeUrl;
use crate::internal::{lock, split_at_hosts};
use crate::interner::Interner;
use crate::well_known::ROUTE;

/// A shorter route configuration stays whole, because its list would save little.
const MIN_SHARING_LEN: usize = 2048;

/// The segments of all replaced route configurations in the process.
static SEGMENTS: LazyLock<Interner<Segment>> = LazyLock::new(Interner::default);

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
    Whole(Bytes),
    Segments {
        /// The bytes before the body.
        head: Box<[u8]>,
        segments: Box<[Arc<Segment>]>,
        /// The joined copy, for as long as a reader or a response has it.
        joined: Weak<Vec<u8>>,
    },
}

/// A virtual host, or the other fields between two hosts. The box lets the bytes go before the interner's weak pointer does.
#[derive(Debug)]
struct Segment(Box<[u8]>);

/// Lets `Bytes` own a joined copy.
struct Joined(Arc<Vec<u8>>);

impl EntryBytes {
    pub(crate) fn of_resource(type_url: &TypeUrl, bytes: Bytes) -> Self {
        if bytes.len() < MIN_SHARING_LEN || *type_url != ROUTE {
            return Self::Whole(bytes);
        }
        Self::Routes(Box::new(Routes {
            len: bytes.len(),
            form: Mutex::new(Form::Whole(bytes)),
        }))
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
        let Form::Whole(bytes) = &*form else {
            return;
        };
        let (head, body) = bytes.split_at(body_at);
        *form = Form::Segments {
            head: head.into(),
            segments: split_at_hosts(body).into_iter().map(share).collect(),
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
            Form::Whole(bytes) => bytes.clone(),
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
                for segment in segments {
                    bytes.extend_from_slice(&segment.0);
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

fn share(bytes: &[u8]) -> Arc<Segment> {
    let hash = SEGMENTS.hash(bytes);
    let is_equal = |known: &Segment| *known.0 == *bytes;
    match SEGMENTS.get(hash, is_equal) {
        Some(known) => known,
        None => SEGMENTS.share(hash, &Arc::new(Segment(bytes.into())), is_equal),
    }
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
            Form::Whole(_) => None,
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
            prop_assert!(builder.build_onto(Some(&shared)).unwrap().is_same_value(&shared));
        }
    }
}
