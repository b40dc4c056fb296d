//! The way of a connection, up to its last network filter.
//!
//! A *way* is the evaluation of one request, which `routing.rs`, `filters.rs` and `action.rs` continue. Each path sets an
//! outcome, or records a *doubt*: something that the evaluator cannot decide. A doubt makes the outcome `Unknown`, and the result of
//! the remaining steps becomes `Explanation::otherwise`. A surplus doubt only costs precision, but a missing one states a wrong outcome.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::mem::take;

use super::inputs::Part;
use super::{Arrival, Evaluator, ListenerChoice};
use crate::budget::Budget;
use crate::explanation::{StepCode, WayStep};
use crate::model::FieldPlace;
use crate::model::chain::{ChainEnd, ListenerChain};
use crate::model::filter_use::Role;
use crate::model::listener::{DESTINATION, ListenerModel};
use crate::model::sight::Sight;
use crate::request::quote;
use crate::{Explanation, HttpRequest, RequestOutcome};

/// The number of addresses that a reason lists.
const MAX_CANDIDATES: usize = 8;

/// The parts of an explanation that only some callers need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    Outcome,
    /// The earlier routes and the endpoints.
    Reasons,
    /// The digest of the unmodelled settings.
    Settings,
}

pub(super) struct Way<'a> {
    pub(super) evaluator: &'a Evaluator,
    pub(super) request: &'a HttpRequest,
    pub(super) detail: Detail,
    pub(super) budget: &'a Budget,
    pub(super) out: Explanation,
    /// The first reason why the rest of the way is only assumed.
    doubt: Option<String>,
    /// The filters that have caused a doubt.
    doubted_filters: Vec<String>,
    is_chain_certain: bool,
    /// Whether Envoy sees another destination port than the one that the request connects to.
    pub(super) has_restored_port: bool,
}

impl<'a> Way<'a> {
    pub(super) fn new(
        evaluator: &'a Evaluator,
        request: &'a HttpRequest,
        detail: Detail,
        budget: &'a Budget,
    ) -> Self {
        Self {
            evaluator,
            request,
            detail,
            budget,
            out: Explanation::new(),
            doubt: None,
            doubted_filters: Vec::new(),
            is_chain_certain: request.assumed_protocol.is_none(),
            has_restored_port: false,
        }
    }

    pub(super) fn follow(mut self) -> Explanation {
        self.budget.spend(5_000);
        match self.request.assumed_protocol.as_deref() {
            Some("") => self.doubt("this way is for a client that does not use HTTP"),
            Some(protocol) => self.doubt(format_args!(
                "this way is for a client with the application protocol {protocol}"
            )),
            None => {}
        }
        self.connect();
        if self.detail == Detail::Settings {
            self.hide_names_from_harmless_filters();
        }
        if !self.out.harmless_filters.is_empty() {
            let names = self.out.harmless_filters.join(", ");
            self.step(
                "assumed",
                format_args!("harmless, as declared: {names}"),
                None,
            );
        }
        let mut out = self.out;
        if let Some(mut doubt) = self.doubt {
            if !self.doubted_filters.is_empty() {
                doubt = format!("{doubt}; {}", remedy(&self.doubted_filters));
            }
            let certain = Explanation {
                reason: Some(doubt),
                doubted_filters: self.doubted_filters,
                harmless_filters: out.harmless_filters.clone(),
                listener: out.listener.clone(),
                filter_chain: out.filter_chain.clone().filter(|_| self.is_chain_certain),
                steps: take(&mut out.steps),
                ..Explanation::new()
            };
            out = Explanation {
                otherwise: (out.outcome != RequestOutcome::Unknown).then(|| Box::new(out)),
                ..certain
            };
        }
        let text = out.to_string();
        out.steps.push(WayStep {
            label: "outcome",
            code: None,
            text,
            source: None,
        });
        out
    }

    pub(super) fn step(
        &mut self,
        label: &'static str,
        text: impl Display,
        source: Option<&FieldPlace>,
    ) {
        self.out.steps.push(WayStep {
            label,
            code: None,
            text: text.to_string(),
            source: source.cloned(),
        });
    }

    pub(super) fn coded_step(
        &mut self,
        code: StepCode,
        text: impl Display,
        source: Option<&FieldPlace>,
    ) {
        self.out.steps.push(WayStep {
            label: code.label(),
            code: Some(code),
            text: text.to_string(),
            source: source.cloned(),
        });
    }

    /// The outcome is unknown, but the way goes on as if the cause had no effect.
    pub(super) fn doubt(&mut self, reason: impl Display) {
        self.doubt.get_or_insert_with(|| reason.to_string());
    }

    /// A doubt that the user can end by declaring the filter harmless.
    pub(super) fn doubt_filter(&mut self, name: &str, reason: impl Display) {
        let names = if self.evaluator.is_harmless(name) {
            &mut self.out.harmless_filters
        } else {
            self.doubt(reason);
            &mut self.doubted_filters
        };
        if !names.iter().any(|known| known == name) {
            names.push(name.to_owned());
        }
    }

    pub(super) fn end(&mut self, outcome: RequestOutcome, reason: impl Display) {
        (self.out.outcome, self.out.reason) = (outcome, Some(reason.to_string()));
    }

    /// A filter that is declared harmless no longer counts as a reader of names. The explanation lists each declaration that this relies on.
    fn hide_names_from_harmless_filters(&mut self) {
        let out = &mut self.out;
        let mut relied_on = Vec::new();
        let filters = [
            &mut out.connection_filters,
            &mut out.http_filters,
            &mut out.inputs.upgrade_filters,
        ];
        for filter in filters.into_iter().flatten() {
            if filter.sight == Sight::Names
                && filter.role != Role::Idle
                && self.evaluator.is_harmless(&filter.name)
            {
                filter.sight = Sight::Settings;
                relied_on.push(filter.name.clone());
            }
        }
        for reader in &mut out.inputs.readers {
            if let Some(names) = &reader.filters
                && names.iter().all(|name| self.evaluator.is_harmless(name))
            {
                reader.sight = Sight::Settings;
                relied_on.extend_from_slice(names);
            }
        }
        for name in relied_on {
            if !out.harmless_filters.contains(&name) {
                out.harmless_filters.push(name);
            }
        }
    }

    fn connect(&mut self) {
        let port = self.request.port();
        match self.evaluator.listener_for(self.request) {
            ListenerChoice::One(arrival) => self.arrive(arrival),
            ListenerChoice::Ambiguous(port) => {
                let candidates = some_of(&self.evaluator.candidates(self.request, port));
                self.doubt(format_args!(
                    "the listener for port {port} depends on {DESTINATION}; name it with --connect-to, such as {candidates}"
                ));
            }
            ListenerChoice::Missing => self.find_no_listener(port),
        }
    }

    fn find_no_listener(&mut self, port: u16) {
        let listeners = &self.evaluator.listeners;
        let sockets = listeners.iter().flat_map(|listener| &listener.addresses);
        let index = &self.evaluator.listener_index;
        self.budget.spend(index.without_port.len());
        let shown: Vec<_> = sockets
            .take(5)
            .map(|socket| std::net::SocketAddr::from(*socket).to_string())
            .collect();
        // A gRPC client finds its listener by a name, which usually contains the host of its target.
        let may_be_meant = |listener: &ListenerModel| {
            listener.is_api
                && (shown.is_empty() || listener.place.name.contains(&self.request.host))
        };
        if index
            .without_port
            .iter()
            .any(|at| may_be_meant(&listeners[*at]))
        {
            return self.doubt("the evaluator does not model the listeners of gRPC clients");
        }
        if !shown.is_empty() {
            self.step("listeners", shown.join(", "), None);
        }
        let mut reason = format!("nothing listens on port {port}");
        if let Some(address) = self.request.address()
            && !index.on_port(port).is_empty()
        {
            reason = format!("{reason} of {address}");
        }
        self.end(RequestOutcome::NoListener, reason);
    }

    fn arrive(&mut self, arrival: Arrival) {
        let listeners = &self.evaluator.listeners;
        if let Some(first) = arrival.redirected_to {
            let place = &listeners[first].place;
            let text = format!(
                "assumed from port {} to listener {}",
                arrival.port, place.name
            );
            self.step("redirection", text, Some(place));
        }
        self.has_restored_port = arrival.port != self.request.port();
        let listener = &listeners[arrival.listener];
        self.out.listener = Some(listener.place.name.clone());
        self.step("listener", &listener.place.name, Some(&listener.place));
        if let Some(reason) = listener.unmodelled {
            return self.doubt(reason);
        }
        for name in &listener.unknown_filters {
            self.is_chain_certain &= self.evaluator.is_harmless(name);
            let reason = format!("the evaluator does not model the listener filter {name}");
            self.doubt_filter(name, reason);
        }
        let choice = listener.choose(self.request, arrival.address, arrival.port, self.budget);
        if let Some(criterion) = choice.doubt {
            self.is_chain_certain = false;
            let mut reason = format!("the filter chain depends on {criterion}");
            if criterion == DESTINATION {
                let ranges = some_of(&destination_ranges(listener));
                reason = format!(
                    "{reason}; name it with --connect-to ::IP:, where the chains have {ranges}"
                );
            }
            self.doubt(reason);
        }
        if listener.matches_proxy_header() {
            let destination = match arrival.address {
                Some(address) => std::net::SocketAddr::new(address, arrival.port).to_string(),
                None => format!("port {}", arrival.port),
            };
            self.step(
                "PROXY header",
                format_args!("assumed to have the destination {destination}"),
                None,
            );
            if choice.chain.is_none() {
                self.doubt("the filter chain depends on the destination in the PROXY header; put it into the URL, and name the listener with --connect-to");
            }
        }
        match choice.chain {
            Some(at) => self.enter(listener, &listener.chains[at]),
            None => self.end(RequestOutcome::NoListener, "no filter chain matches"),
        }
    }

    fn enter(&mut self, listener: &ListenerModel, chain: &'a ListenerChain) {
        self.out.filter_chain = named(&chain.config.name);
        self.step("filter chain", chain.title(), Some(&chain.place));
        if self.detail == Detail::Settings {
            let inputs = &mut self.out.inputs;
            inputs.add_name(Part::Listener, &listener.place.name);
            inputs.add_name(Part::Chain, &chain.config.name);
        }
        let content = chain.content(&self.evaluator.snapshot);
        if self.detail == Detail::Settings {
            self.out.inputs.readers = content.readers().to_vec();
        }
        self.out.connection_filters = [&listener.filters[..], &content.filters].concat();
        let names: Vec<_> = self
            .out
            .connection_filters
            .iter()
            .filter(|filter| filter.is_active())
            .map(|filter| filter.name.as_str())
            .collect();
        if !names.is_empty() {
            self.step("connection", names.join(", "), None);
        }
        for name in &content.unknown_filters {
            let reason = format!("the evaluator does not model the network filter {name}");
            self.doubt_filter(name, reason);
        }
        self.out.ends_tls = content.is_tls;
        match (&content.end, content.is_tls, self.request.is_tls) {
            (ChainEnd::Unmodelled(reason), ..) => self.doubt(reason),
            (ChainEnd::Closed, ..) => {
                self.end(RequestOutcome::NoListener, "the filter chain has no filter")
            }
            (_, true, false) => {
                self.end(RequestOutcome::NoListener, "the filter chain expects TLS")
            }
            (ChainEnd::Http(_), false, true) => {
                self.end(RequestOutcome::NoListener, "the filter chain has no TLS")
            }
            (ChainEnd::Http(manager), ..) => self.serve(manager),
            (ChainEnd::Tcp(clusters), ..) => {
                self.out.is_tcp = true;
                if content.is_tls {
                    self.step("TLS", "ends at Envoy", None);
                } else if self.request.is_tls {
                    self.step("TLS", "passes through to the backend", None);
                }
                self.forward_to(clusters, None);
            }
        }
    }
}

pub(super) fn named(name: &str) -> Option<String> {
    (!name.is_empty()).then(|| name.to_owned())
}

/// The sentence that tells the user how to declare these filters harmless.
pub(crate) fn remedy(filters: &[String]) -> String {
    let mut text = "if you know that the way stays the same, add".to_owned();
    for name in filters {
        text = format!("{text} {}", harmless_flag(name));
    }
    text
}

pub(crate) fn harmless_flag(filter: &str) -> String {
    format!("--harmless-filter {}", quote(filter))
}

fn destination_ranges(listener: &ListenerModel) -> Vec<String> {
    let mut ranges = BTreeSet::new();
    for (start, len) in &listener.index().ranges {
        ranges.insert(format!("{start}/{len}"));
    }
    ranges.into_iter().collect()
}

fn some_of(candidates: &[String]) -> String {
    let shown = candidates[..candidates.len().min(MAX_CANDIDATES)].join(", ");
    match candidates.len().saturating_sub(MAX_CANDIDATES) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
