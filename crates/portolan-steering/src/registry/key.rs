//! Distinguishes group keys that have the same name.
//!
//! In a process, keys are compared. The stores only have a *fingerprint* of each key, which is a digest of the data that its `Hash`
//! implementation writes. A key whose name is taken gets the name `NAME#FINGERPRINT`.

use std::hash::{Hash, Hasher};

use crate::configuration::digest;

/// Equal in all processes and on all platforms, as far as the key's `Hash` implementation is. Archives and records store it, so the digest
/// must never change.
pub(crate) fn fingerprint<K: Hash + 'static>(key: &K) -> u64 {
    // Rust does not promise how it hashes a string.
    if let Some(text) = (key as &dyn std::any::Any).downcast_ref::<String>() {
        return digest([text]);
    }
    let mut written = Written(Vec::new());
    key.hash(&mut written);
    written.finish()
}

pub(crate) fn with_suffix(name: &str, fingerprint: u64) -> String {
    format!("{name}#{fingerprint:016x}")
}

/// The name of a group without and with the suffix of its key.
pub(crate) fn names(name: &str, fingerprint: Option<u64>) -> [String; 2] {
    let plain = without_suffix(name, fingerprint);
    [
        plain.to_owned(),
        fingerprint.map_or_else(|| plain.to_owned(), |key| with_suffix(plain, key)),
    ]
}

pub(crate) fn without_suffix(name: &str, fingerprint: Option<u64>) -> &str {
    let stripped =
        fingerprint.and_then(|fingerprint| name.strip_suffix(&with_suffix("", fingerprint)));
    stripped.unwrap_or(name)
}

struct Written(Vec<u8>);

impl Hasher for Written {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn write_usize(&mut self, number: usize) {
        self.write(&(number as u64).to_le_bytes());
    }

    fn finish(&self) -> u64 {
        digest([&self.0])
    }
}
