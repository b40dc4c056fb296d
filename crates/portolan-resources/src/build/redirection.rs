use portolan_types::envoy::config::route::v3::redirect_action::{
    RedirectResponseCode, SchemeRewriteSpecifier,
};
use portolan_types::envoy::config::route::v3::{RedirectAction, Route};

use super::error::InvalidSetting;
use super::route;
use super::url::{default_port, is_host};

const CALL: &str = "redirect";

/// Redirects requests whose path starts with `prefix`, like the Gateway API's `RequestRedirect`. gRPC clients fail such calls.
///
/// The path and the query stay. To change the path, add [`with_replaced_path`](super::HttpRouteExt::with_replaced_path)
/// or [`with_replaced_prefix`](super::HttpRouteExt::with_replaced_prefix).
///
/// ```
/// use portolan_resources::build::all_setters::*;
/// use portolan_resources::build::{self, Redirect};
///
/// // From http://shop.example/help/faq to https://docs.example/faq
/// let to_docs = Redirect::from_listener("http", 80).with_scheme("https").with_host("docs.example").with_status(308);
/// let route = build::redirect("/", &to_docs)?.with_replaced_prefix("/help", "/")?;
/// # drop(route);
/// # Ok::<(), build::InvalidSetting>(())
/// ```
///
/// # Errors
/// The status is not 301, 302, 303, 307 or 308; a scheme is not `http` or `https`; a port is 0; or the host is empty, or has
/// another part of a URL.
pub fn redirect(prefix: impl Into<String>, target: &Redirect) -> Result<Route, InvalidSetting> {
    if let Some(host) = &target.host
        && !is_host(host)
    {
        let rule =
            "a host is an ASCII name or an address, without a scheme, port, path or wildcard";
        return Err(InvalidSetting::new(CALL, host, rule));
    }
    let action = RedirectAction {
        scheme_rewrite_specifier: target
            .scheme
            .clone()
            .map(SchemeRewriteSpecifier::SchemeRedirect),
        host_redirect: target.host.clone().unwrap_or_default(),
        port_redirect: target.written_port()?.map_or(0, u32::from),
        response_code: response_code(target.status)?.into(),
        ..RedirectAction::default()
    };
    Ok(route::redirect(prefix, action))
}

/// The scheme, host, port and status of a [`redirect`]. The setters apply in any order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirect {
    listener_scheme: String,
    listener_port: u16,
    scheme: Option<String>,
    host: Option<String>,
    port: Option<u16>,
    status: u16,
}

impl Redirect {
    /// Starts from the scheme and the port with which clients reach the listener. Behind a load balancer, pass those of the balancer.
    ///
    /// The default of [`with_port`](Self::with_port) depends on them. For routes that several listeners share, pass `("http", 80)`:
    /// a redirect that changes only the path then keeps the scheme and the port of each request. With a new scheme, also set the
    /// host, or a request keeps an unusual port.
    #[must_use]
    pub fn from_listener(scheme: impl Into<String>, port: u16) -> Self {
        Self {
            listener_scheme: scheme.into().to_ascii_lowercase(),
            listener_port: port,
            scheme: None,
            host: None,
            port: None,
            status: 302,
        }
    }

    /// Sets the scheme, `http` or `https`. Default: that of the request.
    #[must_use]
    pub fn with_scheme(mut self, scheme: impl Into<String>) -> Self {
        self.scheme = Some(scheme.into().to_ascii_lowercase());
        self
    }

    /// Sets the host, without a port. Default: that of the request.
    #[must_use]
    pub fn with_host(mut self, host: impl Into<String>) -> Self {
        self.host = Some(host.into());
        self
    }

    /// Sets the port. Default: 80 or 443 if you set a scheme, and otherwise the listener's port.
    ///
    /// The `location` leaves out 80 for HTTP and 443 for HTTPS, unless the host stays and the listener has an unusual port. Envoy
    /// can replace that port, but cannot remove it.
    #[must_use]
    pub fn with_port(mut self, port: u16) -> Self {
        self.port = Some(port);
        self
    }

    /// Sets the status: 301, 302, 303, 307 or 308. Default: 302.
    #[must_use]
    pub fn with_status(mut self, status: u16) -> Self {
        self.status = status;
        self
    }

    /// The port that Envoy must write into the `location`.
    fn written_port(&self) -> Result<Option<u16>, InvalidSetting> {
        if self.listener_port == 0 || self.port == Some(0) {
            return Err(InvalidSetting::new(CALL, &0, "a port is from 1 to 65535"));
        }
        let requests_have_port = self.listener_port != port_of(&self.listener_scheme)?;
        let implied_port = port_of(self.scheme.as_ref().unwrap_or(&self.listener_scheme))?;
        let port = match self.port {
            Some(port) => port,
            None if self.scheme.is_some() => implied_port,
            None => self.listener_port,
        };
        // Without a new host or port, Envoy copies the request's host together with its port.
        let old_port_would_stay = requests_have_port && self.host.is_none();
        if port == implied_port && !old_port_would_stay {
            return Ok(None);
        }
        Ok(Some(port))
    }
}

fn port_of(scheme: &str) -> Result<u16, InvalidSetting> {
    default_port(scheme)
        .ok_or_else(|| InvalidSetting::new(CALL, &scheme, "a scheme is http or https"))
}

fn response_code(status: u16) -> Result<RedirectResponseCode, InvalidSetting> {
    match status {
        301 => Ok(RedirectResponseCode::MovedPermanently),
        302 => Ok(RedirectResponseCode::Found),
        303 => Ok(RedirectResponseCode::SeeOther),
        307 => Ok(RedirectResponseCode::TemporaryRedirect),
        308 => Ok(RedirectResponseCode::PermanentRedirect),
        _ => Err(InvalidSetting::new(
            CALL,
            &status,
            "the status is 301, 302, 303, 307 or 308",
        )),
    }
}
