//! The health check filter, which answers some requests before the router sees them.

use std::collections::BTreeMap;

use portolan_types::Any;
use portolan_types::envoy::config::route::v3::HeaderMatcher;
use portolan_types::envoy::r#type::v3::Percent;
use prost::Message;

use super::http_type;
use super::intake::Prepared;
use super::rule::{Clause, Subject};
use crate::budget::Budget;

/// A health check filter without `pass_through_mode`. The evaluator assumes that Envoy is not draining.
#[derive(Debug)]
pub(crate) struct HealthAnswer {
    /// All must hold. Without any, the filter answers each request.
    clauses: Vec<Clause>,
    /// `None` if it depends on the health of clusters.
    pub(crate) status: Option<u32>,
}

// `portolan-types` has this filter only with a feature.
#[derive(Clone, PartialEq, Message)]
struct HealthCheck {
    #[prost(message, optional, tag = "1")]
    pass_through_mode: Option<bool>,
    #[prost(btree_map = "string, message", tag = "4")]
    cluster_min_healthy_percentages: BTreeMap<String, Percent>,
    #[prost(message, repeated, tag = "5")]
    headers: Vec<HeaderMatcher>,
}

impl HealthAnswer {
    /// `None` for another filter, and for one that passes its requests on.
    pub(crate) fn new(config: &Any) -> Option<Self> {
        if http_type(config) != "health_check.v3.HealthCheck" {
            return None;
        }
        let check = HealthCheck::decode(config.value.clone()).ok()?;
        if check.pass_through_mode == Some(true) {
            return None;
        }
        let is_always_healthy = check.cluster_min_healthy_percentages.is_empty();
        Some(Self {
            clauses: check.headers.iter().map(Clause::of_header).collect(),
            status: is_always_healthy.then_some(200),
        })
    }

    /// `None` if the request does not decide it.
    pub(crate) fn takes(&self, request: &Prepared<'_>, budget: &Budget) -> Option<bool> {
        let mut takes = Some(true);
        for clause in &self.clauses {
            match request.holds(clause, &request.path, budget) {
                Some(true) => {}
                Some(false) => return Some(false),
                None => takes = None,
            }
        }
        takes
    }

    pub(crate) fn path(&self) -> Option<&Clause> {
        let mut clauses = self.clauses.iter();
        clauses.find(|clause| matches!(&clause.subject, Subject::Header(name) if name == ":path"))
    }
}
