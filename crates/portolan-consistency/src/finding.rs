use std::fmt;

use portolan_core::well_known::VIRTUAL_HOST;
use portolan_core::{Name, TypeUrl};

use crate::Policy;
use crate::places::Place;

/// A problem in a snapshot.
///
/// Its `Display` output has the resource, the path to the field, the value, and the problem. If the field is in a filter chain,
/// filter, virtual host or route with a name, these names precede the problem:
///
/// ```text
/// RouteConfiguration "r1" › virtual_hosts[66] › routes[0] › route › cluster "wbe" (virtual host "shop", route "cart"): there is no such Cluster
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub(crate) key: FindingKey,
    pub(crate) severity: Severity,
    pub(crate) path: String,
    /// The named parts along the path. `None` until a report first lists the finding.
    pub(crate) places: Option<Vec<Place>>,
    pub(crate) says: String,
    pub(crate) remedy: Option<&'static str>,
    pub(crate) is_duplicate_claim: bool,
    pub(crate) policy: Policy,
}

/// Identifies a finding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FindingKey {
    pub(crate) type_url: TypeUrl,
    pub(crate) name: Name,
    pub(crate) kind: FindingKind,
    /// The value of the field.
    pub(crate) value: String,
    /// The type of the resource that the field refers to.
    pub(crate) target: Option<TypeUrl>,
    /// Distinguishes several violations in one resource.
    pub(crate) nth: usize,
}

impl FindingKey {
    /// The `nth` of a domain that another resource has too. The violations within a resource have the same kind, and count from 0.
    pub(crate) const SHARED_DOMAIN: usize = usize::MAX;

    /// The lowest `nth` of a missing cluster that replaces a working one. Any other missing resource has 0.
    pub(crate) const FIRST_REPLACEMENT: usize = 1;

    /// The key of a resource's first finding with this kind and value, at a field that refers to no resource.
    pub(crate) fn new(type_url: TypeUrl, name: Name, kind: FindingKind, value: String) -> Self {
        Self {
            type_url,
            name,
            kind,
            value,
            target: None,
            nth: 0,
        }
    }
}

/// A kind of [`Finding`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum FindingKind {
    /// A resource refers to one that does not exist.
    Missing,
    /// No resource refers to a `ClusterLoadAssignment`, route configuration, secret or extension configuration. Or no
    /// listener can request a virtual host that is sent only on demand.
    Unreferenced,
    /// Two resources of a type share an alias, or the alias of one is the name of the other. A snapshot cannot have two
    /// resources of the same name.
    DuplicateName,
    /// The name of a resource differs from the name in its body. SotW clients only see the name in the body.
    InnerName,
    /// Aggregate clusters are members of each other.
    Cycle,
    /// The snapshot has resources of a type that was declared as
    /// [served by another source](crate::Checks::with_external_type).
    ServedElsewhere,
    /// Two listeners bind the same address.
    AddressClash,
    /// An EDS cluster with an `xdstp:` name has no `service_name`. Clients need it to request the endpoints.
    NoServiceName,
    /// The schema does not allow the value of a field. Requires the feature `schema` and
    /// [`Checks::with_schema`](crate::Checks::with_schema).
    Schema,
    /// Fields of a resource do not fit together, and clients reject it: for instance, two virtual hosts have an equal
    /// domain. Requires the feature `schema` and [`Checks::with_schema`](crate::Checks::with_schema).
    ///
    /// A discovered filter has this finding if the type of its extension configuration is not in its `type_urls`.
    ///
    /// The domains of virtual hosts from VHDS count too, unless these are sent on demand. In a publish loop, such a duplicate is an
    /// error only if a change introduces it. In a group's first snapshot it is a warning, which no policy denies.
    Structure,
    /// No request reaches a route, because earlier routes take all its requests. Requires the feature `explain`.
    Shadowed,
    /// Clients ACK a setting, but it does not work: for instance, a route overrides a filter under a misspelt name. Or gRPC
    /// cannot use a resource that its listeners reach. Requires the feature `schema`.
    ///
    /// It is an error if a client is admitted as a result, as with an RBAC override under a misspelt name. The
    /// [default](crate::Checks::default) checks and [`Checks::all`](crate::Checks::all) deny these errors, and list the other settings as
    /// [advisories](crate::Report::advisories). With a [policy](crate::Checks::with_policy) for this kind, any checks look for both, and
    /// both are ordinary findings.
    NoEffect,
}

impl FindingKind {
    /// All kinds. A later release can add more.
    pub const ALL: &[Self] = &[
        Self::Missing,
        Self::Unreferenced,
        Self::DuplicateName,
        Self::InnerName,
        Self::Cycle,
        Self::ServedElsewhere,
        Self::AddressClash,
        Self::NoServiceName,
        Self::Schema,
        Self::Structure,
        Self::Shadowed,
        Self::NoEffect,
    ];

    pub(crate) const fn highest_severity(self) -> Severity {
        match self {
            Self::Unreferenced => Severity::Info,
            Self::DuplicateName | Self::ServedElsewhere | Self::NoServiceName | Self::Shadowed => {
                Severity::Warning
            }
            Self::Missing
            | Self::InnerName
            | Self::Cycle
            | Self::AddressClash
            | Self::Schema
            | Self::Structure
            | Self::NoEffect => Severity::Error,
        }
    }
}

/// A stable identifier, such as `missing` or `address-clash`.
impl fmt::Display for FindingKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => "missing",
            Self::Unreferenced => "unreferenced",
            Self::DuplicateName => "duplicate-name",
            Self::InnerName => "inner-name",
            Self::Cycle => "cycle",
            Self::ServedElsewhere => "served-elsewhere",
            Self::AddressClash => "address-clash",
            Self::NoServiceName => "no-service-name",
            Self::Schema => "schema",
            Self::Structure => "structure",
            Self::Shadowed => "shadowed",
            Self::NoEffect => "no-effect",
        })
    }
}

/// The effect of a finding on clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Severity {
    /// No effect on clients.
    Info,
    /// Part of the configuration may not work as intended.
    Warning,
    /// Clients NACK the resource, wait for a missing one, fail requests, or ignore an access rule.
    Error,
}

/// `info`, `warning`, or `error`.
impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Error => "error",
        })
    }
}

impl Finding {
    /// The kind of problem.
    #[must_use]
    pub fn kind(&self) -> FindingKind {
        self.key.kind
    }

    /// The severity.
    #[must_use]
    pub fn severity(&self) -> Severity {
        self.severity
    }

    /// The type of the affected resource.
    #[must_use]
    pub fn type_url(&self) -> &TypeUrl {
        &self.key.type_url
    }

    /// The name of the affected resource. Empty if the finding is about the whole type.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.key.name
    }

    /// The path to the field, as in [`Reference::path`](portolan_core::Reference::path). Empty if the finding is about
    /// the whole resource.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The value that causes the problem, such as the name of the missing resource or the duplicate address. Empty for
    /// kinds without such a value.
    #[must_use]
    pub fn value(&self) -> &str {
        &self.key.value
    }

    /// How to correct the resource. `None` if that depends on what you mean: for a missing resource and for the value of
    /// a field.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        self.remedy.or_else(|| match self.kind() {
            FindingKind::Unreferenced if self.key.type_url == VIRTUAL_HOST => {
                Some("add the filter, or serve the virtual host without on_demand; in a file, without a wrapper")
            }
            FindingKind::Unreferenced => Some("remove it, or refer to it"),
            FindingKind::DuplicateName => Some("use each alias for one resource only"),
            FindingKind::InnerName => Some("use the same name for both"),
            FindingKind::Cycle => Some("remove one of these clusters from the other"),
            FindingKind::AddressClash => Some("use a different address or port for each listener"),
            FindingKind::NoServiceName => Some("set eds_cluster_config.service_name"),
            FindingKind::Shadowed if !self.path.is_empty() => {
                Some("move the route before the one that takes its requests, or remove it")
            }
            _ => None,
        })
    }

    /// The problem, without the resource, the path, the value and the names around the field.
    #[doc(hidden)]
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.says
    }

    /// The domain, if the finding is about virtual hosts in different resources that share it.
    #[doc(hidden)]
    #[must_use]
    pub fn shared_domain(&self) -> Option<&str> {
        (self.key.nth == FindingKey::SHARED_DOMAIN).then_some(self.value())
    }

    /// Whether a virtual host of a route configuration repeats a domain, or a filter chain of a listener repeats a match. The finding
    /// is at the later claimant.
    #[doc(hidden)]
    #[must_use]
    pub fn is_duplicate_claim(&self) -> bool {
        self.is_duplicate_claim
    }

    /// Whether a missing cluster replaces a working one in this field. Each virtual host or filter chain that does so has its own
    /// finding, whereas other findings stand for all references of their resource to the missing one.
    #[doc(hidden)]
    #[must_use]
    pub fn is_replacement(&self) -> bool {
        self.kind() == FindingKind::Missing && self.key.nth >= FindingKey::FIRST_REPLACEMENT
    }

    /// The `Display` output after the first step of the path, for a caller that has its own name for this step.
    #[doc(hidden)]
    #[must_use]
    pub fn text_after_first_step(&self) -> String {
        let mut text = String::new();
        self.write_from_step(1, &mut text)
            .expect("writing to a String cannot fail");
        text
    }

    fn write_from_step(&self, first: usize, out: &mut impl fmt::Write) -> fmt::Result {
        for step in steps(&self.path).skip(first) {
            write!(out, " › {step}")?;
        }
        if !self.value().is_empty() {
            write!(out, " {:?}", self.value())?;
        }
        let mut places = self
            .places
            .iter()
            .flatten()
            .filter(|place| place.step >= first);
        if let Some(outermost) = places.next() {
            write!(out, " ({outermost}")?;
            for place in places {
                write!(out, ", {place}")?;
            }
            out.write_char(')')?;
        }
        write!(out, ": {}", self.says)
    }

    pub(crate) fn needs_places(&self) -> bool {
        let has_names_in_reason = self.kind() == FindingKind::NoEffect;
        self.places.is_none() && !self.path.is_empty() && !has_names_in_reason
    }

    /// The policy that applies to this finding.
    #[must_use]
    pub fn policy(&self) -> Policy {
        self.policy
    }

    /// The type of the resource that the field refers to. `None` for kinds that are not about a reference.
    #[must_use]
    pub fn target(&self) -> Option<&TypeUrl> {
        self.key.target.as_ref()
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FindingKey { type_url, name, .. } = &self.key;
        f.write_str(short(type_url))?;
        if !name.is_empty() {
            write!(f, " {name:?}")?;
        }
        self.write_from_step(0, f)
    }
}

/// The message name without its package.
pub(crate) fn short(type_url: &TypeUrl) -> &str {
    let name = type_url.message_name();
    name.rsplit_once('.').map_or(name, |(_, short)| short)
}

/// The name of the last field of a path, without its index or key.
pub(crate) fn last_field(path: &str) -> &str {
    let step = steps(path).last().unwrap_or_default();
    step.split('[').next().unwrap_or_default()
}

/// Splits a path at its dots, except inside quoted map keys.
pub(crate) fn steps(path: &str) -> impl Iterator<Item = &str> {
    let (mut quoted, mut escaped) = (false, false);
    let ends = move |c: char| {
        let ends = c == '.' && !quoted;
        quoted ^= c == '"' && !escaped;
        escaped = quoted && c == '\\' && !escaped;
        ends
    };
    path.split(ends).filter(|step| !step.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dots_in_map_keys_do_not_split_a_path() {
        let path = r#"a[0].per["x.\".y"].b.c"#;
        let shown: Vec<_> = steps(path).collect();
        assert_eq!(shown, ["a[0]", r#"per["x.\".y"]"#, "b", "c"]);
        assert_eq!(steps("").count(), 0);
    }
}
