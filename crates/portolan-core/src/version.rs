use std::fmt;
use std::io::{Cursor, Write};
use std::sync::Arc;

/// The version of a resource or of a set of resources, as sent to clients.
///
/// Versions are opaque and only compared for equality. By default, a version is a hash of the content. It is therefore
/// equal on all replicas and after a restart, and a reconnecting client does not receive unchanged resources again.
/// Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version(Arc<str>);

impl Version {
    /// The version as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The hash in 32 hexadecimal digits.
    pub(crate) fn of_hash(hash: u128) -> Self {
        Self::written(format_args!("{hash:032x}"))
    }

    /// The sum of the hashes of a set's entries, and their number.
    pub(crate) fn of_set(sum: u128, len: usize) -> Self {
        Self::written(format_args!("{sum:032x}-{len}"))
    }

    /// Unlike `format!`, this allocates only the result.
    fn written(text: fmt::Arguments<'_>) -> Self {
        let mut buffer = Cursor::new([0; 64]);
        buffer.write_fmt(text).expect("a hash and a number fit");
        let written = &buffer.get_ref()[..buffer.position() as usize];
        Self::from(str::from_utf8(written).expect("the formatter writes text"))
    }
}

impl From<&str> for Version {
    fn from(version: &str) -> Self {
        Self(Arc::from(version))
    }
}

impl From<String> for Version {
    fn from(version: String) -> Self {
        Self(Arc::from(version))
    }
}

impl From<&Self> for Version {
    fn from(version: &Self) -> Self {
        version.clone()
    }
}

impl AsRef<str> for Version {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl PartialEq<str> for Version {
    fn eq(&self, other: &str) -> bool {
        &*self.0 == other
    }
}

impl PartialEq<&str> for Version {
    fn eq(&self, other: &&str) -> bool {
        &*self.0 == *other
    }
}

impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
