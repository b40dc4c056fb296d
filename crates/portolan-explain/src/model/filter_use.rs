//! The part that a filter has in one request. "Guards this request" is kept apart from "runs at all".
//!
//! Istio's `CUSTOM` policy shows why. Its RBAC filter has only shadow rules, so it denies nothing. But it writes its result into
//! the dynamic metadata, and `filter_enabled_metadata` lets that decide whether `ext_authz` runs. A typo in the shadow rules
//! therefore opens a path.

use portolan_types::Any;
use portolan_types::envoy::r#type::matcher::v3::MetadataMatcher;
use portolan_types::envoy::r#type::matcher::v3::value_matcher::MatchPattern;
use prost::Message as _;

use super::sight::Sight;
use super::{digest, extension_type};

/// The packages of the known filters whose configuration names the namespace that they write to.
const WRITE_ANYWHERE: [&str; 3] = ["header_to_metadata", "ratelimit", "set_metadata"];

/// A filter of the listener, as one request meets it. `plan` compares all of them, whatever their role is.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FilterUse {
    pub(crate) name: String,
    pub(crate) role: Role,
    pub(crate) sight: Sight,
    /// The digest of the filter's own configuration, without its name.
    pub(crate) config: u64,
    /// The digest of its configurations in the route, the virtual host and the route configuration.
    pub(crate) overrides: u64,
    /// For a guard that skips some requests by a rule that the evaluator does not compute: the digest of all inputs of that rule.
    pub(crate) condition: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Role {
    /// The filter is disabled, or has nothing to do.
    Idle,
    /// The filter denies nothing, but can write metadata, change headers or clear the route.
    Observes,
    /// The filter is active for some weighted clusters of the route.
    GuardsSome,
    /// The filter is active: it is listed, and it meets an expectation.
    Guards,
}

/// The namespaces of the dynamic metadata to which a filter can write.
#[derive(Clone, Debug)]
pub(crate) enum MetadataReach {
    Nothing,
    /// The namespace that ends with the name of this package, such as `envoy.filters.http.rbac`.
    Own(String),
    Anywhere,
}

/// The `filter_enabled_metadata` of `ext_authz`.
#[derive(Debug)]
pub(crate) struct MetadataSwitch {
    pub(crate) namespace: String,
    /// Whether the switch is certainly off unless an earlier filter writes a value.
    needs_value: bool,
    digest: u64,
}

/// The filters that have run for a request so far.
#[derive(Default)]
pub(crate) struct EarlierFilters(Vec<(MetadataReach, u64)>);

impl FilterUse {
    /// A listener filter or a network filter.
    pub(crate) fn of_connection(name: &str, config: u64) -> Self {
        Self {
            name: name.to_owned(),
            role: Role::Guards,
            sight: Sight::Nothing,
            config,
            overrides: 0,
            condition: None,
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.role == Role::Guards
    }
}

impl MetadataReach {
    /// `is_known` is false for scripts and for all other filters that the evaluator knows nothing about.
    pub(crate) fn new(config: &Any, is_known: bool) -> Self {
        let name = extension_type(config).strip_prefix("filters.");
        match name.and_then(|name| name.split('.').nth(1)) {
            _ if !is_known => Self::Anywhere,
            Some(package) if WRITE_ANYWHERE.contains(&package) => Self::Anywhere,
            Some(package) => Self::Own(package.to_owned()),
            None => Self::Nothing,
        }
    }

    fn includes(&self, namespace: &str) -> bool {
        match self {
            Self::Nothing => false,
            // RBAC writes the result of the action `LOG` there.
            Self::Own(package) if namespace == "envoy.common" => package == "rbac",
            Self::Own(package) => namespace.ends_with(package),
            Self::Anywhere => true,
        }
    }
}

impl MetadataSwitch {
    pub(crate) fn new(matcher: &MetadataMatcher) -> Self {
        let pattern = matcher.value.as_ref();
        let compares_value = matches!(
            pattern.and_then(|value| value.match_pattern.as_ref()),
            Some(
                MatchPattern::StringMatch(_)
                    | MatchPattern::DoubleMatch(_)
                    | MatchPattern::BoolMatch(_)
                    | MatchPattern::ListMatch(_)
                    | MatchPattern::PresentMatch(true)
            )
        );
        Self {
            namespace: matcher.filter.clone(),
            needs_value: compares_value && !matcher.invert,
            digest: digest(&matcher.encode_to_vec()),
        }
    }
}

impl EarlierFilters {
    pub(crate) fn add(&mut self, filter: &FilterUse, reach: &MetadataReach) {
        if filter.role != Role::Idle {
            let inputs = (filter.config, filter.overrides, filter.condition);
            self.0.push((reach.clone(), digest(&inputs)));
        }
    }

    /// Makes a filter depend on the earlier filters that can set its switch. Without any, the filter is idle.
    pub(crate) fn apply(&self, switch: &MetadataSwitch, filter: &mut FilterUse) {
        filter.sight = Sight::Names;
        let mut writers = Vec::new();
        for (reach, inputs) in &self.0 {
            if reach.includes(&switch.namespace) {
                writers.push(inputs);
            }
        }
        if writers.is_empty() && switch.needs_value {
            filter.role = Role::Idle;
            filter.condition = None;
        } else {
            filter.condition = Some(digest(&(filter.condition, switch.digest, writers)));
        }
    }
}
