//! Divides an encoded resource into its members and the rest. Decoding it would lose the fields of newer releases of Envoy.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use portolan_core::internal::fnv32;
use portolan_core::internal::protobuf::{self, Value};
use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_core::{Name, Resource, TypeUrl};

use super::Piece;
use super::piece::CLOSED;
use crate::references::schema::chain_match::SERVER_NAMES;
use crate::references::schema::{
    At, CHAIN_MATCH, CHAIN_NAME, DEFAULT_CHAIN, HOST_NAME, INLINE_CHAINS, INLINE_HOSTS,
};
use crate::wire::{self, Malformed};

#[derive(Debug, Default)]
pub(super) struct Divided {
    /// The fields other than members, or `None` if the resource does not exist.
    pub(super) rest: Option<Bytes>,
    /// Envoy requires unique names only for the chains of a matcher (`FilterChainManagerImpl::setupFilterChainMatcher`).
    pub(super) members: BTreeMap<Name, Vec<Member>>,
    /// The names of the [closed](super::closing) members.
    pub(super) closed: BTreeSet<Name>,
    /// The members that refer to each resource, with `None` for the rest.
    pub(super) users: OnceCell<BTreeMap<Piece, Vec<Option<Name>>>>,
    /// The names in the list of virtual hosts or filter chains, in their order. The default chain is in no list.
    listed: Vec<Name>,
    /// The first position of each name in `listed`.
    positions: OnceCell<BTreeMap<Name, usize>>,
}

/// An encoded virtual host or filter chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    /// Its field in the resource.
    pub(super) number: u32,
    pub(super) body: Bytes,
}

impl Divided {
    /// Resources of other types, and malformed ones, only have a rest.
    pub(super) fn of(resource: &Resource) -> Self {
        Self::read(resource.type_url(), &resource.body())
            .unwrap_or_else(|_| Self::undivided(Some(resource)))
    }

    /// Divides only the fields between the equal ends of two versions. The same members differ as between the whole versions, and so
    /// does the rest.
    ///
    /// `None` if that saves little, if a version is malformed, or if one of these members shares its name with one at the ends.
    pub(super) fn of_difference(old: &Resource, new: &Resource) -> Option<[Self; 2]> {
        let url = new.type_url();
        let bodies = [old, new].map(Resource::body);
        let old_fields = encoded_fields(&bodies[0])?;
        let new_fields = encoded_fields(&bodies[1])?;
        let pairs = old_fields.iter().zip(&new_fields);
        let start = pairs.take_while(|(old, new)| old == new).count();
        let [old_fields, new_fields] = [&old_fields, &new_fields].map(|all| &all[start..]);
        let pairs = old_fields.iter().rev().zip(new_fields.iter().rev());
        let end = pairs.take_while(|(old, new)| old == new).count();
        let middles = [old_fields, new_fields].map(|fields| &fields[..fields.len() - end]);
        // Many callers go on to divide the whole versions.
        if middles[0].len() + middles[1].len() > (start + end) / 2 {
            return None;
        }

        let [old, new] = middles.map(|fields| Self::read(url, &fields.concat().into()).ok());
        let versions = [old?, new?];
        let middle = start..start + middles[1].len();
        for (position, field) in protobuf::fields(&bodies[1]).enumerate() {
            if let (number, Value::Bytes(member)) = field.ok()?
                && !middle.contains(&position)
                && member_fields(url).iter().any(|at| at.1 == number)
            {
                let name = name_of(url, number, member).ok()?;
                let name = name.trim_prefix(CLOSED);
                if versions.iter().any(|side| side.members.contains_key(name)) {
                    return None;
                }
            }
        }
        Some(versions)
    }

    pub(super) fn undivided(resource: Option<&Resource>) -> Self {
        Self {
            rest: resource.map(Resource::body),
            ..Self::default()
        }
    }

    /// The position of a member in its list.
    pub(super) fn position_of(&self, member: &Name) -> Option<usize> {
        let positions = self.positions.get_or_init(|| {
            // A later entry replaces an earlier one.
            self.listed
                .iter()
                .cloned()
                .zip(0..self.listed.len())
                .rev()
                .collect()
        });
        positions.get(member).copied()
    }

    /// The name of the listed member at the start of a path.
    pub(super) fn listed_at(&self, url: &TypeUrl, path: &str) -> Option<&Name> {
        let (number, position) = first_step(url, path)?;
        if number == DEFAULT_CHAIN.1 {
            return None;
        }
        self.listed.get(position)
    }

    fn read(url: &TypeUrl, body: &Bytes) -> Result<Self, Malformed> {
        let mut rest = Vec::new();
        let mut divided = Self::default();
        for field in protobuf::fields(body).encoded() {
            match field? {
                (number, Value::Bytes(member), _)
                    if member_fields(url).iter().any(|at| at.1 == number) =>
                {
                    let mut name = name_of(url, number, member)?;
                    if let Some(own_name) = name.strip_prefix(CLOSED) {
                        name = own_name.into();
                        divided.closed.insert(name.clone());
                    }
                    if number != DEFAULT_CHAIN.1 {
                        divided.listed.push(name.clone());
                    }
                    let body = body.slice_ref(member);
                    let members = divided.members.entry(name).or_default();
                    members.push(Member { number, body });
                }
                (_, _, encoded) => rest.extend_from_slice(encoded),
            }
        }
        divided.rest = Some(rest.into());
        Ok(divided)
    }
}

impl Member {
    /// A message of the resource's type with only this member. Its references have the same properties as in the resource.
    pub(super) fn alone(&self) -> Bytes {
        let mut message = Vec::new();
        wire::put_bytes(self.number, &self.body, &mut message);
        message.into()
    }
}

fn encoded_fields(body: &[u8]) -> Option<Vec<&[u8]>> {
    let fields = protobuf::fields(body).encoded();
    fields.map(|field| Some(field.ok()?.2)).collect()
}

/// Builds a resource with the name and the attributes of `like`.
pub(super) fn join(
    rest: &[u8],
    members: &BTreeMap<Name, Vec<Member>>,
    like: &Resource,
) -> Resource {
    let mut body = rest.to_vec();
    for member in members.values().flatten() {
        wire::put_bytes(member.number, &member.body, &mut body);
    }
    let mut builder =
        Resource::builder(like.type_url(), like.name(), body).on_demand(like.on_demand());
    for alias in like.aliases() {
        builder = builder.alias(alias);
    }
    if let Some(ttl) = like.ttl() {
        builder = builder.ttl(ttl);
    }
    let built = builder.build();
    built.expect("the name and the attributes are those of a resource")
}

/// The name of the member at the start of a path.
pub(super) fn member_at(resource: &Resource, path: &str) -> Option<Name> {
    let (number, position) = first_step(resource.type_url(), path)?;
    let body = resource.body();
    let member = protobuf::repeated(&body, number).nth(position)?;
    let name = name_of(resource.type_url(), number, member).ok()?;
    Some(name.trim_prefix(CLOSED).into())
}

/// The field number and the position of the member at the start of a path.
fn first_step(url: &TypeUrl, path: &str) -> Option<(u32, usize)> {
    let first = path.split('.').next()?;
    let (field, position) = match first.split_once('[') {
        Some((field, position)) => (field, position.strip_suffix(']')?.parse().ok()?),
        None => (first, 0),
    };
    let mut fields = member_fields(url).iter();
    let At(_, number) = *fields.find(|at| at.0 == field)?;
    let has_position = field != first;
    if number != DEFAULT_CHAIN.1 && !has_position {
        // The path means the whole list.
        return None;
    }
    Some((number, position))
}

fn member_fields(url: &TypeUrl) -> &'static [At] {
    match url {
        url if *url == ROUTE => &[INLINE_HOSTS],
        url if *url == LISTENER => &[INLINE_CHAINS, DEFAULT_CHAIN],
        _ => &[],
    }
}

fn name_of(url: &TypeUrl, number: u32, member: &[u8]) -> Result<Name, Malformed> {
    let field = if *url == ROUTE { HOST_NAME } else { CHAIN_NAME };
    let name = wire::get_text(member, field.1)?;
    if *url == ROUTE || !name.is_empty() {
        return Ok(name.into());
    }
    if number == DEFAULT_CHAIN.1 {
        return Ok("(default)".into());
    }
    let matchers = wire::get_bytes(member, CHAIN_MATCH.1)?.unwrap_or_default();
    let (others, names) = wire::take(matchers, &[SERVER_NAMES.1]).ok_or(Malformed)?;
    let names = names.join(&b',');
    let names = wire::text(&names)?;
    if others.is_empty() {
        return Ok(format!("({names})").into());
    }
    // Chains with the same server names can differ in their other matchers. A collision only makes two chains one piece.
    Ok(format!("({names})#{:08x}", fnv32(others)).into())
}

#[cfg(test)]
mod tests {
    use portolan_core::Snapshot;
    use portolan_core::internal::NoReferences;

    use super::*;
    use crate::pieces::Pieces;

    /// A field of a route configuration. Few names recur, and few hosts are closed or malformed.
    fn random_field(rng: &mut fastrand::Rng) -> Vec<u8> {
        let mut name = format!("host-{}", rng.u8(..60)).into_bytes();
        let mut number = INLINE_HOSTS.1;
        match rng.u8(..200) {
            0 => name.push(0xff),
            1..10 => name = [CLOSED.as_bytes(), &name].concat(),
            10..30 => number = 99,
            _ => {}
        }
        let mut host = Vec::new();
        wire::put_bytes(HOST_NAME.1, &name, &mut host);
        wire::put_bytes(99, &[rng.u8(..2)], &mut host);
        let mut field = Vec::new();
        wire::put_bytes(number, &host, &mut field);
        field
    }

    #[test]
    fn the_difference_of_two_versions_has_the_same_changes_as_the_whole_versions() {
        let mut shortcuts = 0;
        for seed in 0..1_000 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let old = Vec::from_iter((0..20).map(|_| random_field(&mut rng)));
            let mut new = old.clone();
            let at = rng.usize(..18);
            let removed = at..at + rng.usize(..3);
            new.splice(removed, (0..rng.u8(..3)).map(|_| random_field(&mut rng)));
            let [old, new] = [old, new].map(|fields| {
                let routes = Resource::builder(ROUTE, "main", fields.concat());
                routes.build().unwrap()
            });
            if let Some([old, new]) = Divided::of_difference(&old, &new) {
                assert!(old.members.len() + new.members.len() <= 4);
                shortcuts += 1;
            }

            let [old, new] = [old, new].map(|routes| {
                let mut snapshot = Snapshot::builder();
                snapshot.put_entry(routes);
                snapshot.build()
            });
            let references = NoReferences::default();
            let pieces = Pieces::new(&old, &new, &references);
            let by_difference = pieces.changed(&ROUTE);
            pieces.divided(&Piece::whole(&ROUTE, "main"));
            assert_eq!(by_difference, pieces.changed(&ROUTE), "seed {seed}");
        }
        assert!(shortcuts > 300, "{shortcuts}");
    }
}
