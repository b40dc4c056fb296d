//! A message of any type with its type URL.

use std::fmt;

use bytes::Bytes;
use prost::{DecodeError, Message, Name};

/// `google.protobuf.Any`: an encoded message with its type.
///
/// The value is [`Bytes`], so clones share it, and decoding from `Bytes` does not copy it.
///
/// ```
/// use portolan_types::Any;
/// use portolan_types::envoy::config::cluster::v3::Cluster;
///
/// let cluster = Cluster { name: "backend".into(), ..Cluster::default() };
/// let any = Any::pack(&cluster);
/// assert_eq!(any.type_url, "type.googleapis.com/envoy.config.cluster.v3.Cluster");
/// assert_eq!(any.unpack::<Cluster>()?, cluster);
/// # Ok::<(), portolan_types::UnpackError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Message)]
#[prost(skip_debug)]
#[expect(
    clippy::exhaustive_structs,
    reason = "fixed by the protobuf specification, and built literally by users"
)]
pub struct Any {
    /// A URL whose last path segment is the full name of the message type.
    #[prost(string, tag = "1")]
    pub type_url: String,
    /// The encoded message.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

impl Any {
    /// Encodes `message` and adds its type URL.
    ///
    /// Within one version of the schema, equal messages result in equal bytes: maps are ordered by key, and fields by
    /// number.
    pub fn pack<M: Message + Name>(message: &M) -> Self {
        Self {
            type_url: M::type_url(),
            value: message.encode_to_vec().into(),
        }
    }

    /// Whether the value has the type `M`. Only compares the full name after the last slash.
    #[must_use]
    pub fn is<M: Name>(&self) -> bool {
        self.type_name() == Some(M::full_name().as_str())
    }

    /// Decodes the value as `M`.
    ///
    /// # Errors
    ///
    /// [`UnpackError::Type`] if the value has another type. [`UnpackError::Decode`] if its bytes are invalid.
    pub fn unpack<M: Message + Name + Default>(&self) -> Result<M, UnpackError> {
        if !self.is::<M>() {
            return Err(UnpackError::Type {
                expected: M::full_name(),
                found: self.type_url.clone(),
            });
        }
        M::decode(self.value.clone()).map_err(|source| UnpackError::Decode {
            type_url: self.type_url.clone(),
            source,
        })
    }

    fn type_name(&self) -> Option<&str> {
        self.type_url.rsplit_once('/').map(|(_, name)| name)
    }
}

/// The value can contain private keys, so only its length is written.
impl fmt::Debug for Any {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { type_url, value } = self;
        write!(f, "Any({type_url}, {} bytes)", value.len())
    }
}

impl Name for Any {
    const NAME: &'static str = "Any";
    const PACKAGE: &'static str = "google.protobuf";

    fn type_url() -> String {
        "type.googleapis.com/google.protobuf.Any".to_owned()
    }
}

/// The error of [`Any::unpack`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UnpackError {
    /// The value has another type.
    #[error("expected {expected}, found `{found}`")]
    #[non_exhaustive]
    Type {
        /// Full name of the expected message.
        expected: String,
        /// Type URL of the value.
        found: String,
    },
    /// The bytes are not a valid message of this type.
    #[error("`{type_url}` does not decode")]
    #[non_exhaustive]
    Decode {
        /// Type URL of the value.
        type_url: String,
        /// The error of the decoder.
        source: DecodeError,
    },
}
