use std::collections::BTreeMap;
use std::fmt;

use serde::{Serialize, Serializer};

use crate::evaluate::inputs::FilterInputs;
use crate::model::FieldPlace;
use crate::model::filter_use::FilterUse;
use crate::model::unmodelled::UnmodelledFields;

/// The way of a request through Envoy.
///
/// A part is `None` or empty if it does not apply, has no name, or is left to chance. Each filter can still deny the
/// request. The `Display` output is one line, and the serialized form is that of `portolan explain --json`.
#[derive(Clone, Debug, Serialize)]
pub struct Explanation {
    pub(crate) outcome: RequestOutcome,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) listener: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) filter_chain: Option<String>,
    #[serde(
        skip_serializing_if = "has_none_active",
        serialize_with = "names_of_active"
    )]
    pub(crate) connection_filters: Vec<FilterUse>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) virtual_host: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) route: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) filters: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) clusters: Vec<String>,
    /// In percent, if there are several clusters.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) shares: BTreeMap<String, f64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) endpoints: BTreeMap<String, Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) status: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) location: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) authority: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) harmless_filters: Vec<String>,
    /// For an unknown outcome: the result if the unknown part has no effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) otherwise: Option<Box<Self>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) steps: Vec<WayStep>,
    /// All HTTP filters but the router, also those that are off.
    #[serde(skip)]
    pub(crate) http_filters: Vec<FilterUse>,
    /// Whether the route answers with an error. Mappers of local replies hide the status, but forward no request.
    #[serde(skip)]
    pub(crate) is_denied: bool,
    /// Whether the filter chain ends TLS.
    #[serde(skip)]
    pub(crate) ends_tls: bool,
    /// Whether a TCP proxy takes the connection.
    #[serde(skip)]
    pub(crate) is_tcp: bool,
    /// The filters whose declaration would end a doubt.
    #[serde(skip)]
    pub(crate) doubted_filters: Vec<String>,
    /// The percentage of the requests whose cluster is missing.
    #[serde(skip)]
    pub(crate) missing_share: f64,
    /// The route's other settings, such as timeouts. Only `plan` computes them.
    #[serde(skip)]
    pub(crate) settings: UnmodelledFields,
    #[serde(skip)]
    pub(crate) inputs: FilterInputs,
}

/// The end of a request's way. Its `Display` output is the name in JSON, such as `no_route`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RequestOutcome {
    /// Envoy sends the request, or the whole connection, to a cluster.
    Forward,
    /// Envoy answers with a redirect.
    Redirect,
    /// The route has a `direct_response`, or the health check filter answers.
    DirectResponse,
    /// No virtual host or route matches, or the route has no cluster.
    NoRoute,
    /// No listener or filter chain takes the connection.
    NoListener,
    /// The connection manager rejects the request before it chooses a route.
    Rejected,
    /// The outcome depends on something that the evaluator does not model, or it has reached a limit.
    Unknown,
}

/// A line of the text for people.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct WayStep {
    pub(crate) label: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) code: Option<StepCode>,
    pub(crate) text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<FieldPlace>,
}

/// Marks the steps that the command and the fleet page must recognize to shorten a long list of routes.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StepCode {
    VirtualHost,
    /// A route whose path does not match.
    Skipped,
    /// A route whose path matches, while another condition does not.
    NearMiss,
}

impl StepCode {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::VirtualHost => "virtual host",
            Self::Skipped => "skipped",
            Self::NearMiss => "near miss",
        }
    }
}

impl Explanation {
    pub(crate) fn new() -> Self {
        Self {
            outcome: RequestOutcome::Unknown,
            reason: None,
            listener: None,
            filter_chain: None,
            connection_filters: Vec::new(),
            virtual_host: None,
            route: None,
            filters: None,
            clusters: Vec::new(),
            shares: BTreeMap::new(),
            endpoints: BTreeMap::new(),
            status: None,
            location: None,
            path: None,
            authority: None,
            harmless_filters: Vec::new(),
            otherwise: None,
            steps: Vec::new(),
            http_filters: Vec::new(),
            is_denied: false,
            ends_tls: false,
            is_tcp: false,
            doubted_filters: Vec::new(),
            missing_share: 0.0,
            settings: UnmodelledFields::default(),
            inputs: FilterInputs::default(),
        }
    }

    /// The outcome.
    #[must_use]
    pub fn outcome(&self) -> RequestOutcome {
        self.outcome
    }

    /// The reason why the request is not served, or why its outcome is unknown. The wording can change.
    #[must_use]
    pub fn reason(&self) -> Option<&str> {
        self.reason.as_deref()
    }

    /// The name of the listener.
    #[must_use]
    pub fn listener(&self) -> Option<&str> {
        self.listener.as_deref()
    }

    /// The name of the filter chain.
    #[must_use]
    pub fn filter_chain(&self) -> Option<&str> {
        self.filter_chain.as_deref()
    }

    /// The name of the virtual host.
    #[must_use]
    pub fn virtual_host(&self) -> Option<&str> {
        self.virtual_host.as_deref()
    }

    /// The name of the route.
    #[must_use]
    pub fn route(&self) -> Option<&str> {
        self.route.as_deref()
    }

    /// The names of the active HTTP filters in their order, without the router. A filter that has nothing to do for the
    /// request is not active, such as JWT or RBAC without a rule for it.
    #[must_use]
    pub fn filters(&self) -> Option<&[String]> {
        self.filters.as_deref()
    }

    /// The clusters that can get the request, sorted.
    #[must_use]
    pub fn clusters(&self) -> &[String] {
        &self.clusters
    }

    /// The status of Envoy's own response. `None` for a gRPC request, and with mappers in `local_reply_config`.
    #[must_use]
    pub fn status(&self) -> Option<u32> {
        self.status
    }

    /// The target of a redirect.
    #[must_use]
    pub fn location(&self) -> Option<&str> {
        self.location.as_deref()
    }

    /// The path and the query for the backend, after normalization and the route's rewrite.
    #[must_use]
    pub fn path(&self) -> Option<&str> {
        self.path.as_deref()
    }

    /// The authority for the backend, after the route's rewrite.
    #[must_use]
    pub fn authority(&self) -> Option<&str> {
        self.authority.as_deref()
    }

    /// The filters that are [declared harmless](crate::Evaluator::with_harmless_filter), and on whose declaration this answer relies.
    #[must_use]
    pub fn harmless_filters(&self) -> &[String] {
        &self.harmless_filters
    }

    pub(crate) fn all_filters(&self) -> impl Iterator<Item = &FilterUse> {
        self.connection_filters.iter().chain(&self.http_filters)
    }

    /// The result if the unknown parts have no effect.
    pub(crate) fn assumed(&self) -> &Self {
        self.otherwise.as_deref().unwrap_or(self)
    }

    /// The last place of the way. In a plan, this is the route if the request has one.
    pub(crate) fn last_place(&self) -> Option<&FieldPlace> {
        self.steps
            .iter()
            .rev()
            .find_map(|step| step.source.as_ref())
    }

    pub(crate) fn cluster_list(&self) -> String {
        let share = |name: &String| match self.shares.get(name) {
            Some(share) => format!("{name} ({share} %)"),
            None => name.clone(),
        };
        self.clusters
            .iter()
            .map(share)
            .collect::<Vec<_>>()
            .join(", ")
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(status) = self.status {
            write!(f, "{status} ")?;
        }
        match self.outcome {
            RequestOutcome::Forward => write!(f, "forward to {}", self.cluster_list())?,
            outcome => f.write_str(&outcome.to_string().replace('_', " "))?,
        }
        if let Some(location) = &self.location {
            write!(f, " to {location}")?;
        }
        if let Some(reason) = &self.reason {
            write!(f, " ({reason})")?;
        }
        match &self.otherwise {
            Some(otherwise) => write!(f, ", otherwise {otherwise}"),
            None => Ok(()),
        }
    }
}

impl RequestOutcome {
    /// The outcomes that an expectation can name.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        let known = [
            Self::Forward,
            Self::Redirect,
            Self::DirectResponse,
            Self::NoRoute,
            Self::NoListener,
            Self::Rejected,
        ];
        known.into_iter().find(|known| known.to_string() == name)
    }
}

impl fmt::Display for RequestOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Forward => "forward",
            Self::Redirect => "redirect",
            Self::DirectResponse => "direct_response",
            Self::NoRoute => "no_route",
            Self::NoListener => "no_listener",
            Self::Rejected => "rejected",
            Self::Unknown => "unknown",
        })
    }
}

impl Serialize for RequestOutcome {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

fn has_none_active(filters: &[FilterUse]) -> bool {
    !filters.iter().any(FilterUse::is_active)
}

fn names_of_active<S: Serializer>(filters: &[FilterUse], serializer: S) -> Result<S::Ok, S::Error> {
    let active = filters.iter().filter(|filter| filter.is_active());
    serializer.collect_seq(active.map(|filter| &filter.name))
}
