use std::fmt;

use portolan_core::Snapshot;

use crate::{Evaluator, Explanation, HttpRequest, RequestOutcome};

/// The number of broken expectations in a message.
const MAX_SHOWN: usize = 10;

/// A request, and the parts of its outcome that must not change. An unknown outcome never meets it.
///
/// It can be deserialized from a row of the table that `portolan check --expect` reads.
///
/// ```
/// use portolan_explain::{Expectation, HttpRequest};
///
/// let admin = HttpRequest::new("https://shop.example/admin")?;
/// let expected = Expectation::forward(admin, ["backoffice"]).with_filter("jwt");
/// assert_eq!(expected.to_string(), "forward to backoffice, with the filter jwt");
/// # Ok::<(), portolan_explain::InvalidHttpRequest>(())
/// ```
#[derive(Clone, Debug)]
pub struct Expectation {
    request: HttpRequest,
    outcome: RequestOutcome,
    demands: Vec<Demand>,
    group: Option<String>,
}

#[derive(Clone, Debug)]
enum Demand {
    Clusters(Vec<String>),
    Status(u32),
    Location(String),
    Path(String),
    Filter(String),
}

/// A snapshot does not meet its expectations. The message has the request and both outcomes, for at most ten of them.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BrokenExpectation(String);

/// Expectations for each snapshot of a node group. `ControlPlaneBuilder::with_expectations` makes them a gate.
#[derive(Clone, Debug, Default)]
pub struct Expectations {
    all: Vec<Expectation>,
    external_clusters: Vec<String>,
    harmless_filters: Vec<String>,
}

impl Expectation {
    /// The request has this outcome.
    #[must_use]
    pub fn new(request: HttpRequest, outcome: RequestOutcome) -> Self {
        Self {
            request,
            outcome,
            demands: Vec::new(),
            group: None,
        }
    }

    /// Envoy forwards the request, and only to clusters of this list. So a list with two clusters permits each split
    /// between them.
    #[must_use]
    pub fn forward<N: Into<String>>(
        request: HttpRequest,
        clusters: impl IntoIterator<Item = N>,
    ) -> Self {
        let clusters = clusters.into_iter().map(Into::into).collect();
        Self::new(request, RequestOutcome::Forward).with(Demand::Clusters(clusters))
    }

    /// Envoy's own response has this status.
    #[must_use]
    pub fn with_status(self, status: u32) -> Self {
        self.with(Demand::Status(status))
    }

    /// The redirect has this target.
    #[must_use]
    pub fn with_location(self, location: impl Into<String>) -> Self {
        self.with(Demand::Location(location.into()))
    }

    /// The backend gets this path and query.
    #[must_use]
    pub fn with_path(self, path: impl Into<String>) -> Self {
        self.with(Demand::Path(path.into()))
    }

    /// The HTTP filter or network filter of this name is active. Its rules are not evaluated.
    #[must_use]
    pub fn with_filter(self, name: impl Into<String>) -> Self {
        self.with(Demand::Filter(name.into()))
    }

    /// Limits the expectation to the node group of this name, within [`Expectations`]. Default: it is for all groups.
    #[must_use]
    pub fn with_group(mut self, name: impl Into<String>) -> Self {
        self.group = Some(name.into());
        self
    }

    /// The node group, unless the expectation is for all groups.
    #[must_use]
    pub fn group(&self) -> Option<&str> {
        self.group.as_deref()
    }

    #[doc(hidden)]
    #[must_use]
    pub fn request(&self) -> &HttpRequest {
        &self.request
    }

    /// Checks the expectation.
    ///
    /// # Errors
    /// The outcome differs, or is unknown.
    pub fn check(&self, evaluator: &Evaluator) -> Result<(), BrokenExpectation> {
        let actual = evaluator.follow_briefly(&self.request);
        let is_known = actual.outcome != RequestOutcome::Unknown;
        if is_known
            && actual.outcome == self.outcome
            && self.demands.iter().all(|demand| demand.is_met(&actual))
        {
            return Ok(());
        }
        let mut text = format!("{}: expected {self}; got {actual}", self.request);
        if let Some(path) = actual.path().filter(|_| {
            self.demands
                .iter()
                .any(|demand| matches!(demand, Demand::Path(_)))
        }) {
            text = format!("{text}, with the path {path}");
        }
        if is_known
            && self
                .demands
                .iter()
                .any(|demand| matches!(demand, Demand::Filter(_)))
        {
            text = format!(
                "{text}, with the filters {:?}",
                filter_names(&actual).collect::<Vec<_>>()
            );
        }
        if !actual.harmless_filters.is_empty() {
            let names = actual.harmless_filters.join(", ");
            text = format!("{text}; declared harmless: {names}");
        }
        Err(BrokenExpectation(text))
    }

    fn with(mut self, demand: Demand) -> Self {
        self.demands.push(demand);
        self
    }
}

/// The expected outcome, without the request.
impl fmt::Display for Expectation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.outcome.to_string().replace('_', " "))?;
        self.demands.iter().try_for_each(|demand| match demand {
            Demand::Clusters(names) => write!(f, " to {}", names.join(" or ")),
            Demand::Status(status) => write!(f, ", with the status {status}"),
            Demand::Location(location) => write!(f, ", with the location {location}"),
            Demand::Path(path) => write!(f, ", with the path {path}"),
            Demand::Filter(name) => write!(f, ", with the filter {name}"),
        })
    }
}

impl Demand {
    fn is_met(&self, actual: &Explanation) -> bool {
        match self {
            Self::Clusters(names) => {
                !actual.clusters.is_empty()
                    && actual
                        .clusters
                        .iter()
                        .all(|cluster| names.contains(cluster))
            }
            Self::Status(status) => actual.status == Some(*status),
            Self::Location(location) => actual.location() == Some(location),
            Self::Path(path) => actual.path() == Some(path),
            Self::Filter(name) => filter_names(actual).any(|filter| filter == name),
        }
    }
}

fn filter_names(explanation: &Explanation) -> impl Iterator<Item = &str> {
    let filters = explanation.all_filters();
    let filters = filters.filter(|filter| filter.is_active());
    filters.map(|filter| filter.name.as_str())
}

/// The message, so that a failed test is readable.
impl fmt::Debug for BrokenExpectation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Expectations {
    /// All of these must hold.
    #[must_use]
    pub fn new(all: impl IntoIterator<Item = Expectation>) -> Self {
        Self {
            all: all.into_iter().collect(),
            external_clusters: Vec::new(),
            harmless_filters: Vec::new(),
        }
    }

    /// Declares a cluster that Envoy gets from elsewhere, as [`Evaluator::with_external_cluster`] does.
    #[must_use]
    pub fn with_external_cluster(mut self, name: impl Into<String>) -> Self {
        self.external_clusters.push(name.into());
        self
    }

    /// Declares that the filters of this name keep the way of a request, as [`Evaluator::with_harmless_filter`] does.
    #[must_use]
    pub fn with_harmless_filter(mut self, name: impl Into<String>) -> Self {
        self.harmless_filters.push(name.into());
        self
    }

    /// Checks the snapshot of a node group.
    ///
    /// # Errors
    /// At least one outcome differs, or is unknown.
    pub fn check(&self, group: &str, snapshot: &Snapshot) -> Result<(), BrokenExpectation> {
        let own = self
            .all
            .iter()
            .filter(|expectation| expectation.group().is_none_or(|name| name == group));
        if own.clone().next().is_none() {
            return Ok(());
        }
        let evaluator = self
            .external_clusters
            .iter()
            .fold(Evaluator::new(snapshot), Evaluator::with_external_cluster);
        let harmless = self.harmless_filters.iter();
        let evaluator = harmless.fold(evaluator, Evaluator::with_harmless_filter);
        let broken = own.filter_map(|expectation| expectation.check(&evaluator).err());
        let broken: Vec<_> = broken.map(|error| error.0).collect();
        let shown = broken[..broken.len().min(MAX_SHOWN)].join(" | ");
        match broken.len() {
            0 => Ok(()),
            1 => Err(BrokenExpectation(format!(
                "an expectation is broken: {shown}"
            ))),
            count => Err(BrokenExpectation(format!(
                "{count} expectations are broken: {shown}"
            ))),
        }
    }
}
