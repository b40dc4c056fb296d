/// A format string, in which Envoy replaces commands such as `%RESPONSE_CODE%`. Write `%%` for a percent sign.
///
/// Commands can read the proxy's environment, so only a `&'static str` converts to a format. For text from your model, use a setter of
/// [`LiteralHeadersExt`](super::LiteralHeadersExt). For a format that your program assembles, use [`trusted`](Self::trusted).
///
/// ```
/// use portolan_resources::build::all_setters::*;
/// use portolan_resources::build::{self, Format};
///
/// let (from_tenant, header) = (String::from("100%"), "x-user");
/// let route = build::prefix_route("/", "web")
///     .with_request_header("x-client", "%DOWNSTREAM_REMOTE_ADDRESS%")
///     .with_request_header("x-caller", Format::trusted(format!("%REQ({header})%")))
///     .with_literal_request_header("x-share", from_tenant);
/// # drop(route);
/// ```
///
/// A `String` is not a format:
///
/// ```compile_fail,E0277
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let route = build::prefix_route("/", "web").with_request_header("x-share", String::from("100%"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Format(pub(super) String);

impl Format {
    /// Uses `text` as a format. Its author can read the proxy's environment, so no part of it may come from a tenant.
    #[must_use]
    pub fn trusted(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

impl From<&'static str> for Format {
    fn from(text: &'static str) -> Self {
        Self::trusted(text)
    }
}
