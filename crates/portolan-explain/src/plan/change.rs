//! The difference between two explanations of one request.

use std::fmt;

use serde::{Serialize, Serializer};

use crate::RequestOutcome::{Forward, NoListener, NoRoute, Rejected, Unknown};
use crate::model::filters::ActiveFilter;
use crate::{Explanation, HttpRequest};

/// A request that two configurations treat differently. The `Display` output is a line about the difference.
#[derive(Clone, Debug, Serialize)]
pub struct RequestChange {
    pub(super) kind: RequestChangeKind,
    summary: String,
    pub(super) request: HttpRequest,
    before: Explanation,
    after: Explanation,
}

/// The worst aspect of a [`RequestChange`]. Worse kinds are smaller. The `Display` output is the name in JSON, such as
/// `filter_lost`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum RequestChangeKind {
    /// A request that was served gets an error from Envoy, or no connection.
    Lost,
    /// A filter or the demand for a client certificate no longer applies, or the filter no longer has a rule for the request.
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
    /// The order or the configuration of the filters differs.
    FilterConfig,
    /// The same clusters have other shares.
    Weights,
    /// A request that had no listener or route is served.
    Gained,
    /// Another field of the route or its virtual host differs, such as a timeout or an added header.
    Settings,
}

impl RequestChange {
    /// `None` if both are alike. Two unknown outcomes differ only if `is_suspect`.
    pub(super) fn between(
        request: HttpRequest,
        before: Explanation,
        after: Explanation,
        is_suspect: bool,
    ) -> Option<Self> {
        let (old, new) = (before.assumed(), after.assumed());
        let (kind, mut summary) = match (old.outcome, new.outcome) {
            (Unknown, Unknown) if !is_suspect && old.reason == new.reason => return None,
            (Unknown, Unknown) if old.reason == new.reason => {
                (RequestChangeKind::Unknown, new.to_string())
            }
            (Unknown, _) | (_, Unknown) => (RequestChangeKind::Unknown, format!("{old} → {new}")),
            _ => difference(old, new).or_else(|| {
                // Only one side has a doubt.
                if is_suspect && before.outcome != after.outcome {
                    Some((RequestChangeKind::Unknown, format!("{old} → {new}")))
                } else {
                    None
                }
            })?,
        };
        let doubted = [&after, &before]
            .into_iter()
            .find(|explanation| explanation.otherwise.is_some());
        if let Some(reason) = doubted.and_then(Explanation::reason) {
            summary = format!("{summary}; not certain, because {reason}");
        }
        Some(Self {
            kind,
            summary,
            request,
            before,
            after,
        })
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

fn difference(old: &Explanation, new: &Explanation) -> Option<(RequestChangeKind, String)> {
    use RequestChangeKind as Kind;
    let is_absent = |explanation: &Explanation| matches!(explanation.outcome, NoListener | NoRoute);
    let is_error = |explanation: &Explanation| {
        is_absent(explanation) || explanation.outcome == Rejected || explanation.status >= Some(400)
    };
    let both = |kind| Some((kind, format!("{old} → {new}")));
    let is_same_end =
        (old.outcome, old.status, &old.location) == (new.outcome, new.status, &new.location);
    match (is_error(old), is_error(new)) {
        (false, true) => both(Kind::Lost),
        (true, false) if is_absent(old) => both(Kind::Gained),
        (true, false) => both(Kind::Opened),
        (true, true) if is_same_end => difference_of_errors(old, new),
        (true, true) => both(Kind::Response),
        (false, false) => difference_of_served(old, new, is_same_end),
    }
}

/// Both sides answer with the same error.
fn difference_of_errors(
    old: &Explanation,
    new: &Explanation,
) -> Option<(RequestChangeKind, String)> {
    if let Some(difference) = difference_of_settings(old, new) {
        return Some(difference);
    }
    let had = with_new_names(old.certain_filters.clone(), &new.certain_filters);
    let names = |filters: &[ActiveFilter]| -> Vec<String> {
        filters.iter().map(|filter| filter.name.clone()).collect()
    };
    if names(&had) == names(&new.certain_filters) {
        return None;
    }
    Some((
        RequestChangeKind::Settings,
        format!("{new}, with other filters"),
    ))
}

fn difference_of_served(
    old: &Explanation,
    new: &Explanation,
    is_same_end: bool,
) -> Option<(RequestChangeKind, String)> {
    use RequestChangeKind as Kind;
    let both = |kind| Some((kind, format!("{old} → {new}")));
    let same = |kind, text: String| Some((kind, format!("{new}, {text}")));
    let filters =
        |side: &Explanation| [&side.connection_filters[..], &side.certain_filters].concat();
    let has = filters(new);
    let had = with_new_names(filters(old), &has);
    let lost = missing(&had, &has);
    let added = missing(&has, &had);
    let target = |side: &Explanation| {
        format!(
            "{}{}",
            side.authority().unwrap_or("?"),
            side.path().unwrap_or("/?")
        )
    };
    if new.missing_share > old.missing_share {
        both(Kind::Lost)
    } else if !lost.is_empty() && (is_same_end || new.outcome == Forward) {
        let ways = if is_same_end && old.clusters == new.clusters {
            new.to_string()
        } else {
            format!("{old} → {new}")
        };
        Some((Kind::FilterLost, format!("{ways}, now without {lost}")))
    } else if !is_same_end {
        both(Kind::Response)
    } else if old.clusters != new.clusters {
        both(Kind::Backend)
    } else if target(old) != target(new) {
        let is_known = [old, new]
            .iter()
            .all(|side| side.path.is_some() && side.authority.is_some());
        let kind = if is_known {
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
    } else if had != has {
        same(Kind::FilterConfig, describe_other_configs(&had, &has))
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

/// Both lists have the same names.
fn describe_other_configs(had: &[ActiveFilter], has: &[ActiveFilter]) -> String {
    let changed = has.iter().filter(|filter| !had.contains(filter));
    let names: Vec<_> = changed.map(|filter| filter.name.as_str()).collect();
    if names.is_empty() {
        return "with another order of the filters".to_owned();
    }
    format!("with another configuration of {}", names.join(", "))
}

/// Gives each renamed filter its new name. A filter is renamed if its name ends, and a new name has the same configuration.
fn with_new_names(mut old: Vec<ActiveFilter>, new: &[ActiveFilter]) -> Vec<ActiveFilter> {
    for added in new {
        if has_name(&old, &added.name) {
            continue;
        }
        let is_predecessor = |filter: &&mut ActiveFilter| {
            filter.config == added.config && !has_name(new, &filter.name)
        };
        if let Some(predecessor) = old.iter_mut().find(is_predecessor) {
            predecessor.name.clone_from(&added.name);
        }
    }
    old
}

/// The names in the first list that the second one lacks.
fn missing(these: &[ActiveFilter], from: &[ActiveFilter]) -> String {
    let names = these.iter().map(|filter| filter.name.as_str());
    let names = names.filter(|name| !has_name(from, name));
    names.collect::<Vec<_>>().join(", ")
}

fn has_name(filters: &[ActiveFilter], name: &str) -> bool {
    filters.iter().any(|filter| filter.name == name)
}
