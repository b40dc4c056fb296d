use alloc::vec::Vec;

use bytes::Bytes;
use portolan_core::internal::{EntryForm, coalesce, split_by_len, timed_entry, timed_entry_len};
use portolan_core::{Resource, Selection, Version};

/// The longest version of the engine: 128 bits and a count. A caller's label may be longer.
const VERSION: usize = 64;

/// How responses of a stream encode resources.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Encoding {
    pub(crate) form: EntryForm,
    /// Whether responses include TTLs. A resource with a TTL cannot share its encoding with other responses.
    pub(crate) timed: bool,
}

impl Encoding {
    /// Whether the response includes a TTL of one of these resources.
    pub(crate) fn is_timed(self, resources: &Selection) -> bool {
        self.timed && resources.is_timed()
    }

    pub(crate) fn entry_len(self, resource: &Resource) -> usize {
        if self.timed {
            timed_entry_len(resource, self.form, VERSION)
        } else {
            resource.entry_len(self.form)
        }
    }

    /// The encoded entries of a response with this version.
    pub(crate) fn parts(self, resources: &Selection, version: &Version) -> Vec<Bytes> {
        if self.is_timed(resources) {
            coalesce(resources.iter().map(|r| timed_entry(r, self.form, version)))
        } else {
            resources.parts(self.form)
        }
    }

    /// The approximate length of the entries. It is never too low.
    pub(crate) fn len(self, resources: &Selection) -> usize {
        if self.is_timed(resources) {
            resources.iter().map(|r| self.entry_len(r)).sum()
        } else {
            resources.encoded_len(self.form)
        }
    }

    /// Splits resources into selections of at most `max` bytes each, as far as that is possible.
    pub(super) fn split(self, resources: Selection, max: usize) -> Vec<Selection> {
        if !self.is_timed(&resources) {
            return resources.split(self.form, max);
        }
        let chunks = split_by_len(resources.iter().cloned(), max, |r| self.entry_len(r));
        chunks.into_iter().map(Selection::of).collect()
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use portolan_core::ResourceSet;
    use portolan_core::well_known::CLUSTER;

    use super::*;

    const TTL: Duration = Duration::from_secs(2);

    fn all() -> impl Iterator<Item = Encoding> {
        let forms = [EntryForm::Sotw, EntryForm::Delta].into_iter();
        forms.flat_map(|form| [false, true].map(|timed| Encoding { form, timed }))
    }

    #[test]
    fn c287_ttls_are_encoded_and_counted() {
        let version = Version::from("v");
        for encoding in all() {
            for ttl in [None, Some(TTL)] {
                let mut builder = Resource::builder(CLUSTER, "a", &b"x"[..]);
                if let Some(ttl) = ttl {
                    builder = builder.ttl(ttl);
                }
                let resource = builder.build().unwrap();
                let expected = if encoding.timed {
                    timed_entry(&resource, encoding.form, &version)
                } else {
                    resource.entry(encoding.form)
                };
                let selection = Selection::of([resource]);
                let written = encoding.parts(&selection, &version).concat();
                assert_eq!(written, expected, "{encoding:?}");
                // The length of the longest version counts.
                let least = written.len();
                let len = encoding.len(&selection);
                assert!(
                    (least..least + VERSION + 8).contains(&len),
                    "{encoding:?}: {len}"
                );
            }
        }
    }

    #[test]
    fn resources_without_ttls_share_their_encoding() {
        let plain = |name: &str| Resource::builder(CLUSTER, name, &b"x"[..]);
        let plain = [plain("a"), plain("b")].map(|builder| builder.build().unwrap());
        let set = ResourceSet::new(plain).unwrap();
        let diff = set.diff_from(&ResourceSet::empty());
        for selection in [Selection::wildcard(&set), Selection::upserts(&diff)] {
            for encoding in all() {
                let [_first_reader, shared] = [(); 2].map(|()| selection.parts(encoding.form));
                let written = encoding.parts(&selection, &Version::from("v"));
                let places =
                    |parts: &[Bytes]| parts.iter().map(|part| part.as_ptr()).collect::<Vec<_>>();
                assert_eq!(places(&written), places(&shared), "{encoding:?}");
            }
        }
    }
}
