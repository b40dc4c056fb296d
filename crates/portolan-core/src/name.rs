use std::borrow::{Borrow, Cow};
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use crate::xdstp;

/// The name of a resource, unique within its type. Cloning is cheap.
///
/// Names are opaque, and two names match if they are byte-equal. The exception are names in URL form,
/// `xdstp://authority/type/id?key=value`: they match if their components are equal. A `Name` therefore stores their
/// canonical text. Its context parameters are sorted by key, of several parameters with one key only the last remains,
/// and only the necessary bytes are percent-encoded. A malformed URL is stored as it is and matches no resource.
///
/// ```
/// use portolan_core::Name;
///
/// assert_eq!(Name::from("xdstp://a/T/x?b=2&a=%31"), Name::from("xdstp://a/T/x?a=1&b=2"));
/// assert_ne!(Name::from("x?b=2&a=1"), Name::from("x?a=1&b=2"));
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<str>);

impl Name {
    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the name starts with `xdstp://`, even if it is malformed.
    #[must_use]
    pub fn is_url(&self) -> bool {
        xdstp::is_url(self)
    }

    /// Returns the canonical text of a name.
    #[must_use]
    pub fn canonical(text: &str) -> Cow<'_, str> {
        xdstp::canonical(text)
    }

    /// Creates a name without making its text canonical. Use it only to repeat a name in the client's own spelling: it
    /// may not match the resource.
    #[doc(hidden)]
    #[must_use]
    pub fn verbatim(text: &str) -> Self {
        Self(Arc::from(text))
    }

    /// Creates a name from the text of another name.
    pub(crate) fn from_shared(text: Arc<str>) -> Self {
        Self(text)
    }

    /// Returns the glob collection that contains a resource of this name: `xdstp://authority/type/directory/*?params`,
    /// with the same context parameters. Returns `None` if the name is not in URL form.
    ///
    /// ```
    /// use portolan_core::Name;
    ///
    /// let member = Name::from("xdstp://a/T/foo/x?k=v");
    /// assert_eq!(member.glob(), Some(Name::from("xdstp://a/T/foo/*?k=v")));
    /// assert_eq!(Name::from("foo/x").glob(), None);
    /// ```
    #[must_use]
    pub fn glob(&self) -> Option<Self> {
        if !self.is_url() {
            return None;
        }
        let glob = xdstp::glob_of(self)?;
        Some(Self(Arc::from(glob)))
    }

    /// Whether this is a glob collection. Only names in URL form can be.
    #[must_use]
    pub fn is_glob(&self) -> bool {
        self.is_url() && xdstp::is_glob(self)
    }
}

impl Deref for Name {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for Name {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl AsRef<str> for Name {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl From<&str> for Name {
    fn from(name: &str) -> Self {
        Self(Arc::from(&*xdstp::canonical(name)))
    }
}

impl From<String> for Name {
    fn from(name: String) -> Self {
        Self::from(name.as_str())
    }
}

impl From<&String> for Name {
    fn from(name: &String) -> Self {
        Self::from(name.as_str())
    }
}

impl From<&Self> for Name {
    fn from(name: &Self) -> Self {
        name.clone()
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}
