//! The parts of a way that filters can read, and that no other part of an explanation compares.

use crate::model::digest;
use crate::model::filter_use::FilterUse;
use crate::model::readers::OpaqueReader;
use crate::model::unmodelled::EncodedMessage;

/// Only `plan` computes them.
#[derive(Clone, Debug, Default)]
pub(crate) struct FilterInputs {
    pub(crate) names: Vec<PartName>,
    /// The digest of the `match` of the request's route.
    pub(crate) route_match: Option<u64>,
    /// The digest of the whole route.
    pub(crate) route: Option<u64>,
    /// The number of routes in the virtual host that answer with no error.
    pub(crate) routes_of_host: usize,
    pub(crate) filter_configs: Vec<FilterConfigs>,
    /// The digest of the authority and the path after normalization, and before the route's rewrite.
    pub(crate) spelling: Option<u64>,
    /// The filters that the same request meets if it asks for an upgrade.
    pub(crate) upgrade_filters: Vec<FilterUse>,
    /// The other parts of the way that can read anything.
    pub(crate) readers: Vec<OpaqueReader>,
}

/// The configurations of an HTTP filter, so that a plan can show the changed values.
#[derive(Clone, Debug)]
pub(crate) struct FilterConfigs {
    pub(crate) name: String,
    pub(crate) own: EncodedMessage,
    /// The most specific override.
    pub(crate) of_route: Option<EncodedMessage>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Listener,
    Chain,
    Host,
    Route,
}

#[derive(Clone, Debug)]
pub(crate) struct PartName {
    pub(crate) part: Part,
    pub(crate) name: u64,
}

impl FilterInputs {
    pub(super) fn add_name(&mut self, part: Part, name: &str) {
        self.names.push(PartName {
            part,
            name: digest(&name),
        });
    }
}

impl Part {
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Listener => "the listener",
            Self::Chain => "the filter chain",
            Self::Host => "the virtual host",
            Self::Route => "the route",
        }
    }
}
