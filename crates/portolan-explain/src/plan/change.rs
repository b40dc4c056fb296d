//! The difference between two explanations of one request.

use std::fmt;

use serde::{Serialize, Serializer};

use super::filters::FilterLists;
use super::inputs::{OTHER_OVERRIDES, change_of_inputs};
use crate::RequestOutcome::{Forward, NoListener, NoRoute, Rejected, Unknown};
use crate::redact::RequestKeys;
use crate::{Explanation, HttpRequest};

/// A request that two configurations treat differently. The `Display` output is a line about the difference.
#[derive(Clone, Debug, Serialize)]
pub struct RequestChange {
    pub(super) kind: RequestChangeKind,
    summary: String,
    /// The summary without the doubt of the way.
    #[serde(skip)]
    pub(super) effect: String,
    pub(super) request: HttpRequest,
    before: Explanation,
    after: Explanation,
    /// The digests of the edits of filters that the request meets.
    #[serde(skip)]
    pub(super) filter_edits: Vec<u64>,
    /// The names of the changed settings of the route and of the levels above it.
    #[serde(skip)]
    pub(super) settings: Vec<&'static str>,
    /// Whether the edits of filters are the only difference, and are of filters that do not guard a served request. All routes
    /// of a listener meet such an edit, so one example is enough.
    #[serde(skip)]
    pub(super) is_incidental: bool,
    /// Whether both sides answer with the same error, and only the filters before that error differ.
    #[serde(skip)]
    pub(super) has_same_error: bool,
}

/// The worst aspect of a [`RequestChange`]. Worse kinds are smaller. The `Display` output is the name in JSON, such as
/// `filter_lost`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum RequestChangeKind {
    /// A request that was served gets an error from Envoy, or no connection.
    Lost,
    /// A filter, the demand for a client certificate or the end of TLS no longer applies, or the filter no longer has a rule for
    /// the request.
    FilterLost,
    /// Envoy answered with an error other than "no route", and now serves the request.
    Opened,
    /// The configuration for the request has changed, and the evaluator cannot compute the effect.
    Unknown,
    /// Other clusters get the request.
    Backend,
    /// Envoy's own response starts, ends or differs.
    Response,
    /// The backend gets another path or authority.
    Rewrite,
    /// A further filter applies.
    FilterAdded,
    /// The order or the configuration of the filters differs, also of those that are not active, or a setting that they can read.
    FilterConfig,
    /// The same clusters have other shares.
    Weights,
    /// A request that had no listener or route is served.
    Gained,
    /// Another field of the route or its virtual host differs, such as a timeout or an added header. Or the listener has other
    /// timeouts, buffer limits, tracing, statistics or access logs.
    Settings,
}

impl RequestChange {
    /// `None` if both are alike. `is_suspect` means that the search knows of an edit on this request's way. Two unknown outcomes with
    /// the same reason differ only then, because any request through an unmodelled part has them.
    ///
    /// The kinds are ordered from the worst, so `a < b` means that `a` is worse.
    pub(super) fn between(
        request: HttpRequest,
        before: Explanation,
        after: Explanation,
        is_suspect: bool,
    ) -> Option<Self> {
        let (old, new) = (before.assumed(), after.assumed());
        let filters = FilterLists::new(old, new);
        let unknown = || (RequestChangeKind::Unknown, format!("{old} → {new}"));
        let mut is_incidental = false;
        let mut found = match (old.outcome, new.outcome) {
            (Unknown, Unknown) if !is_suspect && old.reason == new.reason => return None,
            (Unknown, Unknown) if old.reason == new.reason => {
                Some((RequestChangeKind::Unknown, new.to_string()))
            }
            (Unknown, _) | (_, Unknown) => Some(unknown()),
            _ => match (difference(old, new, &filters), filters.edit_of_any()) {
                // The edit is worse than other weights or settings, and must not hide behind them.
                (Some((kind, summary)), Some(edit))
                    if kind > RequestChangeKind::FilterConfig && is_served(old) =>
                {
                    let summary = format!("{summary}, and with {edit}");
                    Some((RequestChangeKind::FilterConfig, summary))
                }
                (Some(found), _) => Some(found),
                // Only one side has a doubt.
                (None, _) if is_suspect && before.outcome != after.outcome => Some(unknown()),
                (None, Some(edit)) => {
                    is_incidental = true;
                    Some((
                        RequestChangeKind::FilterConfig,
                        format!("{new}, with {edit}"),
                    ))
                }
                (None, None) => None,
            },
        };
        if let Some(input) = change_of_inputs([old, new], &filters) {
            // A script or a local reply can also change the answer to a request that neither side serves.
            let is_worse = is_incidental || found.as_ref().is_none_or(|own| input.kind < own.0);
            if is_worse && (is_served(old) || !is_served(new)) {
                let way = found.map_or_else(|| new.to_string(), |(_, summary)| summary);
                found = Some((input.kind, format!("{way}, and {}", input.clause)));
                is_incidental = false;
            }
        }
        let (kind, summary) = found?;
        let filter_edits = filters.edits();
        let mut settings = old.settings.differences(&new.settings);
        if !filter_edits.is_empty() {
            // The unchanged override of an added or removed filter counts as a setting on one side.
            settings.retain(|name| *name != OTHER_OVERRIDES);
        }
        Some(Self {
            has_same_error: kind == RequestChangeKind::Settings
                && !is_served(new)
                && settings.is_empty(),
            filter_edits,
            settings,
            is_incidental,
            ..Self::new(kind, summary, request, [before, after])
        })
    }

    /// A request with the same way, but through another listener that has these other settings.
    pub(super) fn of_other_listener(
        request: HttpRequest,
        [before, after]: [Explanation; 2],
        fields: &[&str],
    ) -> Self {
        let summary = format!(
            "{}, now through listener {}, with other settings: {}",
            after.assumed(),
            after.listener().unwrap_or_default(),
            fields.join(", ")
        );
        Self::new(
            RequestChangeKind::Settings,
            summary,
            request,
            [before, after],
        )
    }

    /// A request through a listener whose timeouts, limits or logs have changed. No doubt about the way affects this change.
    pub(super) fn of_tuning(request: HttpRequest, both: [Explanation; 2], fields: &[&str]) -> Self {
        let listener = both[1].listener().unwrap_or_default();
        let summary = format!(
            "listener {listener} has other settings: {}",
            fields.join(", ")
        );
        Self {
            summary: summary.clone(),
            ..Self::new(RequestChangeKind::Settings, summary, request, both)
        }
    }

    fn new(
        kind: RequestChangeKind,
        effect: String,
        request: HttpRequest,
        [before, after]: [Explanation; 2],
    ) -> Self {
        let mut change = Self {
            kind,
            summary: effect.clone(),
            effect,
            request,
            before,
            after,
            filter_edits: Vec::new(),
            settings: Vec::new(),
            is_incidental: false,
            has_same_error: false,
        };
        if let Some(reason) = change.doubt() {
            change.summary = format!("{}; not certain, because {reason}", change.effect);
        }
        change
    }

    /// The reason why one of the ways is only assumed.
    pub(super) fn doubt(&self) -> Option<&str> {
        let mut sides = [&self.after, &self.before].into_iter();
        sides.find(|side| side.otherwise.is_some())?.reason()
    }

    pub(super) fn sides(&self) -> [&Explanation; 2] {
        [&self.before, &self.after]
    }

    pub(super) fn lacks_outcome(&self) -> bool {
        self.before.assumed().outcome == Unknown || self.after.assumed().outcome == Unknown
    }

    /// The search takes the values of a request from matchers, and these can have a key.
    pub(super) fn redact(&mut self) {
        let mut keys = RequestKeys::of(&self.request);
        for side in self.sides() {
            keys.add_those_of_route(side.assumed());
        }
        // Without `..`, the compiler asks whether a new field can contain a secret.
        let Self {
            request,
            summary,
            effect,
            before,
            after,
            kind: _,
            filter_edits: _,
            settings: _,
            is_incidental: _,
            has_same_error: _,
        } = self;
        keys.remove_from_request(request);
        keys.remove_from(summary);
        keys.remove_from(effect);
        keys.remove_from_explanation(before);
        keys.remove_from_explanation(after);
    }

    /// The kind.
    #[must_use]
    pub fn kind(&self) -> RequestChangeKind {
        self.kind
    }

    /// The witness: one of the affected requests.
    #[must_use]
    pub fn request(&self) -> &HttpRequest {
        &self.request
    }

    /// The way of the request in the old configuration.
    #[must_use]
    pub fn before(&self) -> &Explanation {
        &self.before
    }

    /// The way of the request in the new configuration.
    #[must_use]
    pub fn after(&self) -> &Explanation {
        &self.after
    }
}

impl fmt::Display for RequestChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary)
    }
}

impl RequestChangeKind {
    #[doc(hidden)]
    pub const NAMES: &[(Self, &str)] = &[
        (Self::Lost, "lost"),
        (Self::FilterLost, "filter_lost"),
        (Self::Opened, "opened"),
        (Self::Unknown, "unknown"),
        (Self::Backend, "backend"),
        (Self::Response, "response"),
        (Self::Rewrite, "rewrite"),
        (Self::FilterAdded, "filter_added"),
        (Self::FilterConfig, "filter_config"),
        (Self::Weights, "weights"),
        (Self::Gained, "gained"),
        (Self::Settings, "settings"),
    ];
}

impl fmt::Display for RequestChangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::NAMES[*self as usize].1)
    }
}

impl Serialize for RequestChangeKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

fn is_absent(explanation: &Explanation) -> bool {
    matches!(explanation.outcome, NoListener | NoRoute)
}

/// Whether the request gets a response other than an error from Envoy.
fn is_served(explanation: &Explanation) -> bool {
    !is_absent(explanation) && explanation.outcome != Rejected && !explanation.is_denied
}

/// The difference between two known outcomes, with its summary.
fn difference(
    old: &Explanation,
    new: &Explanation,
    filters: &FilterLists,
) -> Option<(RequestChangeKind, String)> {
    use RequestChangeKind as Kind;
    let both = |kind| Some((kind, format!("{old} → {new}")));
    let is_same_end =
        (old.outcome, old.status, &old.location) == (new.outcome, new.status, &new.location);
    // Envoy serves the request if it has these clusters from elsewhere.
    let lack_only_clusters = old.missing_share > 0.0 && new.missing_share > 0.0;
    match (is_served(old), is_served(new)) {
        (true, false) => both(Kind::Lost),
        (false, true) if is_absent(old) => both(Kind::Gained),
        (false, true) => both(Kind::Opened),
        (false, false) if !is_same_end => both(Kind::Response),
        (false, false) if !lack_only_clusters => difference_of_errors(old, new, filters),
        _ => difference_of_served(old, new, filters, is_same_end),
    }
}

/// Both sides answer with the same error.
fn difference_of_errors(
    old: &Explanation,
    new: &Explanation,
    filters: &FilterLists,
) -> Option<(RequestChangeKind, String)> {
    if let Some(difference) = difference_of_settings(old, new) {
        return Some(difference);
    }
    let has_other_filters = !filters.lost().is_empty() || !filters.added().is_empty();
    if old.filters == new.filters || !has_other_filters {
        return None;
    }
    Some((
        RequestChangeKind::Settings,
        format!("{new}, with other filters"),
    ))
}

/// The first difference wins, so the order of the branches decides the kind. `is_same_end`: the outcome, status and location are equal.
fn difference_of_served(
    old: &Explanation,
    new: &Explanation,
    filters: &FilterLists,
    is_same_end: bool,
) -> Option<(RequestChangeKind, String)> {
    use RequestChangeKind as Kind;
    let both = |kind| Some((kind, format!("{old} → {new}")));
    let same = |kind, text: String| Some((kind, format!("{new}, {text}")));
    let lost = filters.lost().join(", ");
    let added = filters.added().join(", ");
    let uncertain = filters.with_other_condition().join(", ");
    // A lost filter does not count if Envoy now gives another response itself, because no backend gets the request.
    let needs_guards = is_same_end || new.outcome == Forward;
    let ways = || {
        if is_same_end && old.clusters == new.clusters {
            new.to_string()
        } else {
            format!("{old} → {new}")
        }
    };
    let target = |side: &Explanation| {
        format!(
            "{}{}",
            side.authority().unwrap_or("?"),
            side.path().unwrap_or("/?")
        )
    };
    // The backend of a TCP proxy gets other bytes. A move between TCP and HTTP that has a new backend is only that.
    let has_other_tls = is_same_end
        && old.ends_tls != new.ends_tls
        && (old.is_tcp == new.is_tcp || old.clusters == new.clusters);
    if new.missing_share > old.missing_share {
        both(Kind::Lost)
    } else if needs_guards && !lost.is_empty() {
        Some((Kind::FilterLost, format!("{}, now without {lost}", ways())))
    } else if has_other_tls && old.ends_tls {
        let effect = "but Envoy no longer ends TLS, so the backend gets the client's TLS";
        Some((Kind::FilterLost, format!("{}, {effect}", ways())))
    } else if has_other_tls {
        let effect = "but Envoy now ends TLS, so the backend no longer gets the client's TLS";
        Some((Kind::Unknown, format!("{}, {effect}", ways())))
    } else if needs_guards && !uncertain.is_empty() {
        let cause = "since the rule that enables it has changed";
        let summary = format!("{}, perhaps now without {uncertain}, {cause}", ways());
        Some((Kind::Unknown, summary))
    } else if !is_same_end {
        both(Kind::Response)
    } else if old.clusters != new.clusters {
        both(Kind::Backend)
    } else if target(old) != target(new) {
        // A rewrite that the evaluator cannot compute shows only that a setting differs.
        let is_known = |side: &Explanation| side.path.is_some() && side.authority.is_some();
        let kind = if is_known(old) && is_known(new) {
            Kind::Rewrite
        } else {
            Kind::Settings
        };
        same(
            kind,
            format!("which gets {} → {}", target(old), target(new)),
        )
    } else if !added.is_empty() {
        same(Kind::FilterAdded, format!("now with {added}"))
    } else if let Some(edit) = filters.edit_of_guards() {
        same(Kind::FilterConfig, format!("with {edit}"))
    } else if old.shares != new.shares {
        both(Kind::Weights)
    } else {
        difference_of_settings(old, new)
    }
}

fn difference_of_settings(
    old: &Explanation,
    new: &Explanation,
) -> Option<(RequestChangeKind, String)> {
    let changed = old.settings.differences(&new.settings);
    if changed.is_empty() {
        return None;
    }
    let summary = format!("{new}, with other settings: {}", changed.join(", "));
    Some((RequestChangeKind::Settings, summary))
}
