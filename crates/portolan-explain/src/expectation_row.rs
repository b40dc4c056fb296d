//! An expectation as a row of a table in YAML or JSON.

use std::collections::BTreeMap;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use crate::{Expectation, HttpRequest, InvalidHttpRequest, RequestOutcome};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExpectationRow {
    url: String,
    method: Option<String>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    connect_to: Option<String>,
    group: Option<String>,
    outcome: Option<String>,
    clusters: Option<Vec<String>>,
    #[serde(default)]
    filters: Vec<String>,
    status: Option<u32>,
    location: Option<String>,
    path: Option<String>,
}

impl<'de> Deserialize<'de> for Expectation {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        ExpectationRow::deserialize(deserializer)?
            .expectation()
            .map_err(D::Error::custom)
    }
}

impl ExpectationRow {
    fn request(&self) -> Result<HttpRequest, InvalidHttpRequest> {
        let request =
            HttpRequest::new(&self.url)?.with_method(self.method.as_deref().unwrap_or("GET"))?;
        let request = self
            .headers
            .iter()
            .try_fold(request, |request, (name, value)| {
                request.with_header(name, value)
            })?;
        self.connect_to
            .iter()
            .try_fold(request, |request, to| request.with_connect_to(to))
    }

    /// Fields that no outcome can have together are an error, because the gate would deny each snapshot.
    fn expectation(self) -> Result<Expectation, String> {
        use RequestOutcome::{Forward, NoListener, Redirect};
        let request = self.request().map_err(|error| error.to_string())?;
        let outcome = match &self.outcome {
            Some(name) => RequestOutcome::from_name(name)
                .ok_or("outcome must be forward, redirect, direct_response, no_route, no_listener or rejected")?,
            None if self.clusters.is_some() => Forward,
            None if self.location.is_some() => Redirect,
            None => return Err("an expectation needs clusters, a location or an outcome".to_owned()),
        };
        let misfits = [
            ("clusters", self.clusters.is_some() && outcome != Forward),
            ("path", self.path.is_some() && outcome != Forward),
            ("location", self.location.is_some() && outcome != Redirect),
            (
                "status",
                self.status.is_some() && matches!(outcome, Forward | NoListener),
            ),
        ];
        if let Some((field, _)) = misfits.iter().find(|(_, is_misfit)| *is_misfit) {
            return Err(format!("the outcome {outcome} has no {field}"));
        }
        let expectation = match self.clusters {
            Some(clusters) if clusters.is_empty() => {
                return Err("clusters must not be empty".to_owned());
            }
            Some(clusters) => Expectation::forward(request, clusters),
            None => Expectation::new(request, outcome),
        };
        let expectation = self
            .filters
            .into_iter()
            .fold(expectation, Expectation::with_filter);
        let expectation = self
            .status
            .into_iter()
            .fold(expectation, Expectation::with_status);
        let expectation = self
            .location
            .into_iter()
            .fold(expectation, Expectation::with_location);
        let expectation = self
            .path
            .into_iter()
            .fold(expectation, Expectation::with_path);
        Ok(self
            .group
            .into_iter()
            .fold(expectation, Expectation::with_group))
    }
}
