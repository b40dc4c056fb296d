use std::fmt;

use portolan_core::well_known::LISTENER;
use portolan_core::{Name, Reference, Resource, TypeUrl};

use super::divided::{self, Divided};

/// The start of the names of placeholders: the virtual host and the filter chains that reject the requests for withheld pieces.
pub const STAND_IN: &str = "portolan.withheld";

/// The start of the name of a closed member. The member's own name follows.
pub(super) const CLOSED: &str = "portolan.withheld/";

/// A resource, a virtual host in a route configuration, or a filter chain in a listener. A resource sorts right before its members.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Piece {
    /// The type of the resource.
    pub type_url: TypeUrl,
    /// The name of the resource.
    pub name: Name,
    /// The name of the virtual host or filter chain, or `None` for the whole resource. Members with one name are one piece.
    ///
    /// A chain without a name is known by its server names, such as `(a.example,b.example)`, and a hash of its other matchers.
    pub member: Option<Name>,
}

/// How a piece differs between two snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "there is no other kind")]
pub enum PieceChange {
    /// Only the new snapshot has the piece.
    Added,
    /// Both snapshots have it.
    Changed,
    /// Only the old snapshot has it.
    Removed,
}

impl Piece {
    /// A whole resource.
    pub fn whole(type_url: &TypeUrl, name: impl Into<Name>) -> Self {
        Self {
            type_url: type_url.clone(),
            name: name.into(),
            member: None,
        }
    }

    /// The whole of this resource.
    #[must_use]
    pub fn of(resource: &Resource) -> Self {
        Self::whole(resource.type_url(), resource.name())
    }

    pub(super) fn target_of(reference: &Reference) -> Self {
        Self::whole(reference.target(), reference.name())
    }

    /// A member of the same resource.
    #[must_use]
    pub fn with_member(&self, member: impl Into<Name>) -> Self {
        Self {
            member: Some(member.into()),
            ..self.resource()
        }
    }

    /// The whole resource that contains this piece.
    #[must_use]
    pub fn resource(&self) -> Self {
        Self::whole(&self.type_url, &self.name)
    }

    /// The type and the name of the resource.
    #[must_use]
    pub fn key(&self) -> (TypeUrl, Name) {
        (self.type_url.clone(), self.name.clone())
    }

    /// Whether the pieces are equal, or one contains the other.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        (&self.type_url, &self.name) == (&other.type_url, &other.name)
            && (self.member.is_none() || other.member.is_none() || self.member == other.member)
    }

    /// The virtual hosts or filter chains of a resource, without placeholders. A body that is no protobuf message has none.
    #[must_use]
    pub fn members(resource: &Resource) -> Vec<Self> {
        let whole = Self::of(resource);
        let names = Divided::of(resource).members.into_keys();
        let names = names.filter(|name| !name.starts_with(STAND_IN));
        names.map(|name| whole.with_member(name)).collect()
    }

    /// The piece that contains the path of a finding or a reference, such as `virtual_hosts[3].routes[0]`. A path outside of the
    /// members, or in a placeholder, belongs to the whole resource.
    #[must_use]
    pub fn at(resource: &Resource, path: &str) -> Self {
        Self {
            member: divided::member_at(resource, path).filter(|name| !name.starts_with(STAND_IN)),
            ..Self::of(resource)
        }
    }
}

impl fmt::Display for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.member.as_deref() {
            Some(chain) if self.type_url == LISTENER => write_chain(f, chain)?,
            Some(host) => write!(f, "virtual host {host:?} of ")?,
            None => {}
        }
        let kind = self.type_url.as_str().rsplit('.').next();
        write!(f, "{} {:?}", kind.unwrap_or_default(), self.name.as_str())
    }
}

/// A filter chain without a name has its server names in parentheses as its member. Stored quarantines have this form too.
fn write_chain(f: &mut fmt::Formatter<'_>, member: &str) -> fmt::Result {
    let in_parentheses = member
        .strip_prefix('(')
        .and_then(|rest| rest.rsplit_once(')'));
    match in_parentheses {
        None => write!(f, "filter chain {member:?} of "),
        Some(("default", "")) => f.write_str("the default filter chain of "),
        Some(("", _)) => f.write_str("an unnamed filter chain of "),
        Some((server_names, _)) => write!(f, "an unnamed filter chain for {server_names:?} of "),
    }
}

impl PieceChange {
    pub(super) fn between(exists: [bool; 2]) -> Self {
        match exists {
            [false, _] => Self::Added,
            [true, true] => Self::Changed,
            [true, false] => Self::Removed,
        }
    }
}
