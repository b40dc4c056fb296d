use portolan_types::envoy::config::listener::v3::FilterChain;
use portolan_types::envoy::config::route::v3::Route;

use super::sealed::Sealed;

/// Names the parts of a resource whose name is optional.
pub trait NamedExt: Sealed {
    /// Sets the name, which appears in Envoy's access logs and errors. The filter chains of a listener need different names.
    #[must_use]
    fn with_name(self, name: impl Into<String>) -> Self;
}

impl NamedExt for Route {
    fn with_name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }
}

impl NamedExt for FilterChain {
    fn with_name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }
}
