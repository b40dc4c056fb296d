use std::any::{Any, type_name};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;

use crate::internal::StreamKind;

/// The address and the TLS identity of a client.
///
/// The transport verifies the peer, whereas a [`Node`](crate::Node) is only the client's claim. So if groups have secrets, let the
/// [`NodeHash`](crate::NodeHash) choose the group by the peer:
///
/// ```
/// use portolan_core::StreamError;
/// use portolan_core::node_hash::from_fn;
///
/// let by_tenant = from_fn(|_node, peer| {
///     let tenant = peer.identity().and_then(|id| id.strip_prefix("spiffe://example.org/"));
///     tenant.map(str::to_owned).ok_or_else(|| StreamError::denied("unknown certificate"))
/// });
/// ```
#[derive(Clone, Debug, Default, Eq)]
pub struct Peer {
    address: Option<SocketAddr>,
    certificates: Arc<[Bytes]>,
    identity: Option<Arc<str>>,
    extensions: Vec<Extension>,
    stream_kind: Option<StreamKind>,
}

impl Peer {
    /// Creates a peer without address, certificates and identity.
    #[must_use]
    pub fn unknown() -> Self {
        Self::default()
    }

    /// Sets the address.
    #[must_use]
    pub fn with_address(mut self, address: SocketAddr) -> Self {
        self.address = Some(address);
        self
    }

    /// Sets the verified certificate chain in DER format. The peer's own certificate is the first.
    #[must_use]
    pub fn with_certificates(mut self, chain: impl IntoIterator<Item = Bytes>) -> Self {
        self.certificates = chain.into_iter().collect();
        self
    }

    /// Sets the authenticated identity, for example a SPIFFE id.
    #[must_use]
    pub fn with_identity(mut self, identity: impl Into<Arc<str>>) -> Self {
        self.identity = Some(identity.into());
        self
    }

    /// Adds a value of your own, such as the tenant of the client. It replaces an earlier value of the same type.
    ///
    /// An admission check adds such values with `AdmissionRequest::attach`. Peers are only equal if they share these values.
    ///
    /// ```
    /// use portolan_core::Peer;
    ///
    /// #[derive(Debug, PartialEq)]
    /// struct Tenant(u32);
    ///
    /// let peer = Peer::unknown().with_extension(Tenant(1)).with_extension(Tenant(2));
    /// assert_eq!(peer.extension(), Some(&Tenant(2)));
    /// assert_eq!(peer.extension::<String>(), None);
    /// ```
    #[must_use]
    pub fn with_extension<T: Send + Sync + 'static>(mut self, value: T) -> Self {
        self.extensions.retain(|old| !old.value.is::<T>());
        self.extensions.push(Extension {
            type_name: type_name::<T>(),
            value: Arc::new(value),
        });
        self
    }

    /// The value of this type, see [`with_extension`](Self::with_extension).
    #[must_use]
    pub fn extension<T: 'static>(&self) -> Option<&T> {
        let mut values = self.extensions.iter().map(|extension| &*extension.value);
        values.find_map(|value| value.downcast_ref())
    }

    /// The address, if the transport has one.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// The verified certificate chain. It is empty without mutual TLS.
    #[must_use]
    pub fn certificates(&self) -> &[Bytes] {
        &self.certificates
    }

    /// The authenticated identity, if the server has set one.
    #[must_use]
    pub fn identity(&self) -> Option<&str> {
        self.identity.as_deref()
    }

    /// Sets the kind of the client's stream. It travels with the peer, because each source that wraps another passes the peer on.
    #[doc(hidden)]
    #[must_use]
    pub fn with_stream_kind(mut self, kind: StreamKind) -> Self {
        self.stream_kind = Some(kind);
        self
    }

    /// The kind of the client's stream. `None` for a call that ends with its response.
    #[doc(hidden)]
    #[must_use]
    pub fn stream_kind(&self) -> Option<&StreamKind> {
        self.stream_kind.as_ref()
    }
}

/// The streams of one client have equal peers, whatever their services.
impl PartialEq for Peer {
    fn eq(&self, other: &Self) -> bool {
        self.address == other.address
            && self.certificates == other.certificates
            && self.identity == other.identity
            && self.extensions == other.extensions
    }
}

/// A value of the user. A peer only hands out shared references to it.
#[derive(Clone)]
struct Extension {
    type_name: &'static str,
    value: Arc<dyn Any + Send + Sync>,
}

impl PartialEq for Extension {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.value, &other.value)
    }
}

impl Eq for Extension {}

/// Omits the value, because it can contain a token.
impl fmt::Debug for Extension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.type_name)
    }
}
