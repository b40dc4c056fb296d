//! Entries of responses that carry a TTL. Few resources have one, so these entries are encoded for each response. The bytes
//! that all streams share have no TTL.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};

use crate::internal::protobuf::put_varint;
use crate::resource::{EntryForm, put_name};
use crate::wire::{field_len, put_field, put_head, varint_len};
use crate::{Name, Resource, Version};

/// The message that contains a SotW resource if it has more than a body.
const WRAPPER: &str = "type.googleapis.com/envoy.service.discovery.v3.Resource";

mod field {
    /// `resources` in both discovery responses.
    pub(super) const RESOURCES: u8 = 2;
    pub(super) const VERSION: u8 = 1;
    pub(super) const TTL: u8 = 6;
    pub(super) const ANY_TYPE_URL: u8 = 1;
    pub(super) const ANY_VALUE: u8 = 2;
    /// Keys of the numbers of `google.protobuf.Duration`.
    pub(super) const SECONDS: u8 = 1 << 3;
    pub(super) const NANOS: u8 = 2 << 3;
}

/// The entry of a resource with its TTL. A SotW entry then has a wrapper with `version`, the version of the response.
/// Without a TTL, this is the entry that all streams share.
#[must_use]
pub fn timed_entry(resource: &Resource, form: EntryForm, version: &Version) -> Bytes {
    let Some(ttl) = resource.ttl() else {
        return resource.entry(form);
    };
    let shared = resource.entry(form);
    match form {
        EntryForm::Delta => {
            let mut inner = BytesMut::from(content(&shared));
            put_field(field::TTL, &duration(ttl), &mut inner);
            entry_of(&inner, form)
        }
        EntryForm::Sotw => wrapped(resource, version, ttl),
    }
}

fn wrapped(resource: &Resource, version: &Version, ttl: Duration) -> Bytes {
    let shared = resource.entry(EntryForm::Sotw);
    let mut inner = BytesMut::with_capacity(wrapped_len(resource, version.as_str().len(), ttl));
    put_field(field::VERSION, version.as_str().as_bytes(), &mut inner);
    put_name(resource.name(), &mut inner);
    // `resources` in a response and `resource` in the wrapper have the same field number.
    inner.extend_from_slice(&shared);
    put_field(field::TTL, &duration(ttl), &mut inner);
    entry_of(&inner, EntryForm::Sotw)
}

/// Length of the message in the wrapper.
fn wrapped_len(resource: &Resource, version_len: usize, ttl: Duration) -> usize {
    field_len(version_len)
        + field_len(resource.name().len())
        + resource.entry_len(EntryForm::Sotw)
        + field_len(duration(ttl).len())
}

/// Length of [`timed_entry`] in bytes, for a version of `version_len` bytes. May be one byte too large.
#[must_use]
pub fn timed_entry_len(resource: &Resource, form: EntryForm, version_len: usize) -> usize {
    let shared = resource.entry_len(form);
    let Some(ttl) = resource.ttl() else {
        return shared;
    };
    match form {
        // The length prefix of the entry can grow by one byte.
        EntryForm::Delta => shared + field_len(duration(ttl).len()) + 1,
        EntryForm::Sotw => {
            let inner = wrapped_len(resource, version_len, ttl);
            field_len(field_len(WRAPPER.len()) + field_len(inner))
        }
    }
}

/// An entry that extends the TTL of a resource. It contains the name, the version that was last sent, and the TTL, but
/// no body.
#[must_use]
pub fn heartbeat_entry(name: &Name, version: &Version, ttl: Duration, form: EntryForm) -> Bytes {
    let mut inner = BytesMut::new();
    put_field(field::VERSION, version.as_str().as_bytes(), &mut inner);
    put_name(name, &mut inner);
    put_field(field::TTL, &duration(ttl), &mut inner);
    entry_of(&inner, form)
}

/// Creates an entry from an encoded `envoy.service.discovery.v3.Resource`.
fn entry_of(resource: &[u8], form: EntryForm) -> Bytes {
    let mut entry = BytesMut::new();
    match form {
        EntryForm::Delta => put_field(field::RESOURCES, resource, &mut entry),
        EntryForm::Sotw => {
            let any_len = field_len(WRAPPER.len()) + field_len(resource.len());
            put_head(field::RESOURCES, any_len, &mut entry);
            put_field(field::ANY_TYPE_URL, WRAPPER.as_bytes(), &mut entry);
            put_field(field::ANY_VALUE, resource, &mut entry);
        }
    }
    entry.freeze()
}

/// The content of an entry without its key and length.
fn content(entry: &[u8]) -> &[u8] {
    let head = (1..entry.len()).find(|len| 1 + varint_len(entry.len() - len) == *len);
    &entry[head.expect("an entry has a key and a length")..]
}

/// An encoded `google.protobuf.Duration`.
fn duration(ttl: Duration) -> BytesMut {
    let mut out = BytesMut::new();
    let numbers = [
        (field::SECONDS, ttl.as_secs()),
        (field::NANOS, u64::from(ttl.subsec_nanos())),
    ];
    for (key, number) in numbers.into_iter().filter(|(_, number)| *number > 0) {
        out.put_u8(key);
        put_varint(number, &mut out);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::well_known::RUNTIME;

    fn living(body: Vec<u8>, ttl: Duration) -> Resource {
        let builder = Resource::builder(RUNTIME, "a", body).version("7");
        builder.ttl(ttl).build().unwrap()
    }

    const TTL: Duration = Duration::from_millis(2_500);

    #[test]
    fn a_delta_entry_with_a_ttl_starts_with_the_shared_bytes() {
        for len in [0, 40, 126, 127, 200, 16_383, 70_000] {
            let resource = living(vec![7; len], TTL);
            let shared = resource.entry(EntryForm::Delta);
            let timed = timed_entry(&resource, EntryForm::Delta, resource.version());
            let ttl = b"\x32\x08\x08\x02\x10\x80\xca\xb5\xee\x01";
            assert!(timed.ends_with(ttl), "{timed:?}");
            assert_eq!(content(&timed).len(), content(&shared).len() + ttl.len());
            assert!(content(&timed).starts_with(content(&shared)));
            let most = timed_entry_len(&resource, EntryForm::Delta, 1);
            assert!((timed.len()..=timed.len() + 1).contains(&most));
        }
    }

    #[test]
    fn a_sotw_entry_with_a_ttl_is_wrapped() {
        for len in [0, 100, 20_000] {
            let resource = living(vec![7; len], Duration::from_secs(2));
            let version = Version::from("of the response");
            let entry = timed_entry(&resource, EntryForm::Sotw, &version);
            let len = timed_entry_len(&resource, EntryForm::Sotw, version.as_str().len());
            assert_eq!(entry.len(), len);
            let any = content(&entry);
            assert_eq!(&any[2..][..WRAPPER.len()], WRAPPER.as_bytes());
            let inner = content(&any[2 + WRAPPER.len()..]);
            let shared = resource.entry(EntryForm::Sotw);
            let expected = [
                &b"\x0a\x0fof the response\x1a\x01a"[..],
                &shared,
                b"\x32\x02\x08\x02",
            ];
            assert_eq!(inner, expected.concat());
        }
    }

    #[test]
    fn a_heartbeat_has_no_body() {
        let entry = heartbeat_entry(
            &"a".into(),
            &"7".into(),
            Duration::from_mins(5),
            EntryForm::Delta,
        );
        assert_eq!(
            entry,
            &b"\x12\x0b\x0a\x017\x1a\x01a\x32\x03\x08\xac\x02"[..]
        );
    }

    #[test]
    fn an_entry_without_a_ttl_is_the_shared_one() {
        let resource = Resource::builder(RUNTIME, "a", &b"x"[..]).build().unwrap();
        for form in [EntryForm::Sotw, EntryForm::Delta] {
            let entry = timed_entry(&resource, form, resource.version());
            assert_eq!(entry.as_ptr(), resource.entry(form).as_ptr());
            assert_eq!(entry.len(), timed_entry_len(&resource, form, 9));
        }
    }
}
