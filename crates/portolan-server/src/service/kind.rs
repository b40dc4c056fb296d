use portolan_core::TypeUrl;

use crate::method::Method;

/// Describes a discovery service: its name, its methods and its type.
///
/// This module contains the services of the xDS protocol. You can also define one for a type of your own, with the name
/// and the methods of its protobuf definition.
///
/// ```
/// use portolan_core::TypeUrl;
/// use portolan_server::XdsServer;
/// use portolan_server::service::ServiceKind;
/// use tonic::service::Routes;
///
/// #[derive(Debug)]
/// enum Widgets {}
///
/// impl ServiceKind for Widgets {
///     const NAME: &'static str = "acme.v1.WidgetDiscoveryService";
///     const TYPE_URL: Option<TypeUrl> = Some(TypeUrl::from_static("type.googleapis.com/acme.v1.Widget"));
///     const STREAM: Option<&'static str> = Some("StreamWidgets");
/// }
///
/// fn routes(xds: &XdsServer) -> Routes {
///     xds.routes().add_service(xds.service::<Widgets>())
/// }
/// ```
pub trait ServiceKind: Send + Sync + 'static {
    /// Full name of the service, including the package.
    const NAME: &'static str;

    /// The type of the service, which its requests can omit. `None` for all types.
    const TYPE_URL: Option<TypeUrl>;

    /// Name of the SotW method. Default: none.
    const STREAM: Option<&'static str> = None;

    /// Name of the delta method. Default: none.
    const DELTA: Option<&'static str> = None;

    /// Name of the unary method. Default: none.
    const FETCH: Option<&'static str> = None;
}

/// The constants of a [`ServiceKind`].
#[derive(Clone, Debug)]
pub(crate) struct Description {
    pub(crate) name: &'static str,
    pub(crate) type_url: Option<TypeUrl>,
    methods: [(Option<&'static str>, Method); 3],
}

impl Description {
    pub(crate) fn of<K: ServiceKind>() -> Self {
        Self {
            name: K::NAME,
            type_url: K::TYPE_URL,
            methods: [
                (K::STREAM, Method::Stream),
                (K::DELTA, Method::Delta),
                (K::FETCH, Method::Fetch),
            ],
        }
    }

    /// The method with this request path.
    pub(crate) fn method(&self, path: &str) -> Option<Method> {
        let (service, name) = path.strip_prefix('/')?.split_once('/')?;
        let mut methods = self.methods.iter();
        let found = methods.find(|(method, _)| service == self.name && *method == Some(name))?;
        Some(found.1)
    }
}
