//! Finds the references in an encoded message, by the table in `schema/`.
//!
//! The table lists only the fields that can lead to a reference, so the walk skips all others without decoding them. In a route
//! configuration, it enters `virtual_hosts[0]`, `routes[2]` and `route`, and finds that `cluster` holds the name of a cluster. It
//! notes the reference with these steps as its path. A message that requests a resource through a `ConfigSource`, such as `rds`, has
//! a [`Discovers`] in the table instead.

use std::borrow::Cow;
use std::collections::BTreeSet;

use portolan_core::internal::field_numbers::any;
use portolan_core::internal::protobuf::{self, Value};
use portolan_core::internal::{FoundReference, ReferenceCollector, WrittenPath};
use portolan_core::well_known::{CLUSTER, FILTER_CHAIN, LISTENER, ROUTE, SECRET, VIRTUAL_HOST};
use portolan_core::{Facts, Name, SourceId, Strength, TypeUrl};

use super::cluster_fields::{ClusterField, Surroundings};
use super::field_path::{self, Step};
use super::schema::{self, At, Discovers, Field, Holds, Message, Needed, Supplier, Unnamed};
use super::shares::{chooses_cluster, weight_of};
use crate::wire::{self, Malformed};

/// A route configuration has about one reference for this number of bytes, if its hosts are simple.
const BYTES_PER_ROUTE: usize = 96;

/// The most references for which room is reserved in advance.
const MAX_RESERVED: usize = 1024;

/// Maximum depth of nested messages. The walk skips deeper references without an error. Realistic configurations have about a third of it.
const MAX_DEPTH: usize = 64;

/// The state while reading a message.
///
/// Each byte is read once for each message that contains it. The cost is therefore limited to the length of the message
/// times [`MAX_DEPTH`].
pub(crate) struct Walk<'a> {
    found: ReferenceCollector<'a>,
    /// Each field with a cluster that requests need.
    cluster_fields: Vec<ClusterField>,
    /// `None` if the caller only wants `found`.
    surroundings: Option<Surroundings<'a>>,
    /// Whether a route may choose its cluster at run time. A wrong `true` only costs time. After a wrong `false`, `alike.rs` misses that
    /// the route can reach any replaced backend.
    may_choose_cluster: bool,
    /// Whether merging the results for single hosts can differ from one walk over all hosts. A malformed `Any` can have replaced the
    /// reference of an earlier host, and two spellings of one URL count as two references.
    depends_on_order: bool,
    /// The steps from the resource to the current position.
    path: Vec<Step<'a>>,
    /// Whether requests fail without the clusters at the current position.
    needed: bool,
    /// Whether the client accepts the resource without the clusters of its mirrors.
    has_optional_mirrors: bool,
    /// Whether the current position is in such a mirror.
    in_mirror: bool,
    /// Whether the current field is the name of a weighted cluster with the weight 0.
    has_zero_weight: bool,
    /// Set inside the filter chain matcher of a listener with FCDS.
    chains: Option<Chains<'a>>,
    /// Set inside an on-demand certificate selector: the source of its secrets.
    secrets: Option<Through>,
}

/// The places from which a listener with FCDS takes the filter chains that its matcher names.
struct Chains<'a> {
    source: Through,
    /// The names of the chains that the listener contains.
    inline: BTreeSet<&'a [u8]>,
}

/// The `ConfigSource` of a reference.
#[derive(Clone, Copy)]
struct Through {
    source: SourceId,
    own_stream: bool,
}

/// Returns facts with the references of a message in their order. Several references to one name through the same `ConfigSource`
/// count as one. If one of them is hard, the result is hard and has the path of that one.
pub(crate) fn facts(
    type_url: &TypeUrl,
    message: &'static Message,
    body: &[u8],
) -> Result<Facts, Malformed> {
    let expected = if *type_url == ROUTE {
        MAX_RESERVED.min(body.len() / BYTES_PER_ROUTE)
    } else {
        0
    };
    let mut walk = Walk::new(expected, has_optional_mirrors(type_url, body)?);
    walk.message(message, body)?;
    if *type_url == LISTENER {
        walk.discover_chains(body)?;
    }
    Ok(walk.into_facts())
}

/// Like [`facts`], for a segment of a route configuration without `validate_clusters`. `None` if the segment is malformed, or if its
/// references cannot be merged with those of other segments.
pub(crate) fn facts_of_segment(segment: &[u8]) -> Option<Facts> {
    let mut walk = Walk::new(0, true);
    walk.message(&schema::ROUTE_CONFIGURATION, segment).ok()?;
    if walk.depends_on_order {
        return None;
    }
    Some(walk.into_facts())
}

/// Each field with a cluster that requests need.
pub(crate) fn cluster_fields(
    type_url: &TypeUrl,
    message: &'static Message,
    body: &[u8],
) -> Result<Vec<ClusterField>, Malformed> {
    let mut walk = Walk::new(0, has_optional_mirrors(type_url, body)?);
    walk.surroundings = Some(Surroundings::of_resource(*type_url == ROUTE));
    walk.message(message, body)?;
    Ok(walk.cluster_fields)
}

fn has_optional_mirrors(type_url: &TypeUrl, body: &[u8]) -> Result<bool, Malformed> {
    Ok(*type_url == VIRTUAL_HOST
        || (*type_url == ROUTE && !is_on(body, schema::VALIDATE_CLUSTERS.1)?))
}

impl<'a> Walk<'a> {
    fn new(expected_references: usize, has_optional_mirrors: bool) -> Self {
        Self {
            found: ReferenceCollector::with_capacity(expected_references),
            cluster_fields: Vec::new(),
            surroundings: None,
            may_choose_cluster: false,
            depends_on_order: false,
            path: Vec::new(),
            needed: false,
            has_optional_mirrors,
            in_mirror: false,
            has_zero_weight: false,
            chains: None,
            secrets: None,
        }
    }

    fn into_facts(self) -> Facts {
        let facts = self.found.into_facts();
        if self.may_choose_cluster {
            return facts;
        }
        facts.naming_all_clusters()
    }

    fn message(&mut self, message: &'static Message, body: &'a [u8]) -> Result<(), Malformed> {
        let Some(outside) = self.surroundings else {
            return self.fields(message, body);
        };
        let is_packed = matches!(self.path.last(), Some(Step::Typed(_)));
        self.surroundings = Some(outside.inside(message, body, is_packed)?);
        let walked = self.fields(message, body);
        self.surroundings = Some(outside);
        walked
    }

    fn fields(&mut self, message: &'static Message, body: &'a [u8]) -> Result<(), Malformed> {
        if self.path.len() > MAX_DEPTH {
            return Ok(());
        }
        if let Some(discovers) = &message.discovers {
            self.discover(discovers, body)?;
        }
        // The number of values so far of each field, which is the index of its next element.
        let mut seen = [0_u32; schema::MAX_FIELDS];
        for field in protobuf::fields(body) {
            let (number, Value::Bytes(value)) = field? else {
                continue;
            };
            self.may_choose_cluster |= chooses_cluster(message, number, value);
            let Some(at) = message
                .fields
                .iter()
                .position(|known| known.number == number)
            else {
                continue;
            };
            let field = &message.fields[at];
            // The flags describe the position, so they must not outlast this field, even after an error.
            let outside = self.needed;
            self.needed |= is_needed(field.needed, body)?;
            self.in_mirror =
                self.has_optional_mirrors && std::ptr::eq(message, &schema::REQUEST_MIRROR_POLICY);
            self.has_zero_weight =
                std::ptr::eq(message, &schema::CLUSTER_WEIGHT) && weight_of(body)? == 0;
            let walked = self.field(field, seen[at] as usize, value);
            self.has_zero_weight = false;
            self.in_mirror = false;
            self.needed = outside;
            walked?;
            seen[at] += 1;
        }
        Ok(())
    }

    fn field(
        &mut self,
        field: &'static Field,
        at: usize,
        value: &'a [u8],
    ) -> Result<(), Malformed> {
        match &field.holds {
            Holds::Entry(held) => {
                let key = wire::get_text(value, 1)?;
                let value = wire::get_bytes(value, 2)?.unwrap_or_default();
                self.holds(held, Step::Entry(field.name, key), value)
            }
            holds if field.repeated => self.holds(holds, Step::Element(field.name, at), value),
            holds => self.holds(holds, Step::Field(field.name), value),
        }
    }

    fn holds(
        &mut self,
        holds: &'static Holds,
        step: Step<'a>,
        value: &'a [u8],
    ) -> Result<(), Malformed> {
        let depth = self.path.len();
        self.path.push(step);
        let walked = match holds {
            Holds::Name(target, strength) => self.name(target, *strength, value),
            Holds::SelectedSecret => self.selected_secret(value),
            Holds::Message(message) => self.message(message, value),
            Holds::Any | Holds::Entry(_) => self.any(value),
        };
        self.path.truncate(depth);
        walked
    }

    fn name(
        &mut self,
        target: &'static TypeUrl,
        strength: Strength,
        value: &'a [u8],
    ) -> Result<(), Malformed> {
        let name = wire::text(value)?;
        let strength = if self.needed {
            Strength::Hard
        } else {
            strength
        };
        self.find(target, name.into(), strength, None, None);
        Ok(())
    }

    fn selected_secret(&mut self, value: &'a [u8]) -> Result<(), Malformed> {
        let name = wire::text(value)?;
        // The selector has no source if its secrets come from no management server.
        if let Some(source) = self.secrets {
            self.find(
                const { &SECRET },
                name.into(),
                Strength::Soft,
                Some(source),
                None,
            );
        }
        Ok(())
    }

    /// Unknown and invalid messages have no references.
    fn any(&mut self, any: &'a [u8]) -> Result<(), Malformed> {
        let url = wire::get_text(any, any::TYPE_URL)?;
        let value = wire::get_bytes(any, any::VALUE)?.unwrap_or_default();
        let Some((_, name)) = url.rsplit_once('/') else {
            return Ok(());
        };
        if name == "google.protobuf.StringValue" {
            return self.chain_action(value);
        }
        let Some(message) = schema::in_any(name) else {
            return Ok(());
        };
        // In a path, the type of the message replaces the name of a single field such as `typed_config`.
        if let Some(Step::Field(_)) = self.path.last() {
            self.path.pop();
        }
        self.path.push(Step::Typed(message));
        let before = self.found.count();
        let walked = if std::ptr::eq(message, &schema::ON_DEMAND_SELECTOR) {
            self.selector(value)
        } else {
            self.message(message, value)
        };
        if walked.is_err() {
            self.found.truncate(before);
            self.depends_on_order = true;
        }
        Ok(())
    }

    /// The names of a certificate selector are in its mapper and in a list, apart from their `ConfigSource`.
    fn selector(&mut self, selector: &'a [u8]) -> Result<(), Malformed> {
        let config_source = descend(selector, &schema::SELECTOR_SOURCE)?.unwrap_or_default();
        let through = self.through(&schema::SELECTOR_SOURCE, config_source)?;
        let outside = std::mem::replace(&mut self.secrets, through);
        let walked = self.message(&schema::ON_DEMAND_SELECTOR, selector);
        self.secrets = outside;
        walked
    }

    /// Reads the `ConfigSource` at the end of `fields`. Returns `None` if it names no management server.
    fn through(
        &mut self,
        fields: &[At],
        config_source: &'a [u8],
    ) -> Result<Option<Through>, Malformed> {
        let own_stream = match supplier(config_source)? {
            Supplier::Sender => false,
            Supplier::Named => true,
            Supplier::Elsewhere => return Ok(None),
        };
        if own_stream {
            // The client reaches a named server through a cluster, which is a reference too.
            let outside = self.path.len();
            for At(field, _) in fields {
                self.path.push(Step::Field(field));
            }
            let walked = self.message(&schema::NAMED_SERVER, config_source);
            self.path.truncate(outside);
            walked?;
        }
        let source = SourceId::of(config_source);
        Ok(Some(Through { source, own_stream }))
    }

    /// A listener with FCDS subscribes to each chain that an action of its matcher names, unless it contains the chain.
    fn discover_chains(&mut self, listener: &'a [u8]) -> Result<(), Malformed> {
        let Some(config_source) = descend(listener, &schema::CHAIN_SOURCE)? else {
            return Ok(());
        };
        let Some(through) = self.through(&schema::CHAIN_SOURCE, config_source)? else {
            return Ok(());
        };
        let mut inline = BTreeSet::new();
        for field in protobuf::fields(listener) {
            if let (number, Value::Bytes(chain)) = field?
                && number == schema::INLINE_CHAINS.1
            {
                inline.extend(wire::get_bytes(chain, schema::CHAIN_NAME.1)?);
            }
        }
        self.chains = Some(Chains {
            source: through,
            inline,
        });
        self.path.push(Step::Field(schema::CHAIN_MATCHER.0));
        let matcher = descend(listener, &[schema::CHAIN_MATCHER])?;
        self.message(&schema::MATCHER, matcher.unwrap_or_default())
    }

    /// Reads a `StringValue`, which is the name of a chain in the matcher of a listener.
    fn chain_action(&mut self, value: &'a [u8]) -> Result<(), Malformed> {
        let Some(chains) = &self.chains else {
            return Ok(());
        };
        let through = chains.source;
        let name = wire::get_bytes(value, 1)?.unwrap_or_default();
        if !chains.inline.contains(name) {
            let name = wire::text(name)?.into();
            self.find(
                const { &FILTER_CHAIN },
                name,
                Strength::Hard,
                Some(through),
                None,
            );
        }
        Ok(())
    }

    fn discover(&mut self, discovers: &'static Discovers, body: &'a [u8]) -> Result<(), Malformed> {
        if let Some((field, value)) = discovers.only_if
            && wire::get_varint(body, field.1)? != Some(value)
        {
            return Ok(());
        }
        let config_source = descend(body, discovers.source)?.unwrap_or_default();
        let Some(through) = self.through(discovers.source, config_source)? else {
            return Ok(());
        };
        // `leaf` is the last step of the path: the field that has the name.
        let given = wire::text(descend(body, discovers.named)?.unwrap_or_default())?;
        let (name, leaf) = match discovers.unnamed {
            _ if !given.is_empty() => (given, Some(discovers.path)),
            Unnamed::Nothing => return Ok(()),
            Unnamed::Everything => ("*", None),
            Unnamed::Namesake(At(field, number)) => (wire::get_text(body, number)?, Some(field)),
        };
        let name = match discovers.suffix {
            "" => Cow::Borrowed(name),
            suffix => Cow::Owned(format!("{name}{suffix}")),
        };
        let softened =
            !discovers.softened_by.is_empty() && descend(body, discovers.softened_by)?.is_some();
        let strength = if softened {
            Strength::Soft
        } else {
            Strength::Hard
        };
        // A path that ends in `/*` is a glob of single resources, and context parameters can follow it. Any other name is a list.
        let is_glob = || {
            name.split('?')
                .next()
                .is_some_and(|path| path.ends_with("/*"))
        };
        let target = match discovers.list {
            Some(list) if !is_glob() => list,
            _ => &discovers.target,
        };
        self.find(target, name, strength, Some(through), leaf);
        Ok(())
    }

    fn find(
        &mut self,
        target: &'static TypeUrl,
        name: Cow<'a, str>,
        strength: Strength,
        through: Option<Through>,
        leaf: Option<&'static str>,
    ) {
        if name.is_empty() {
            return;
        }
        self.depends_on_order |= Name::canonical(&name) != name;
        if let Some(surroundings) = &self.surroundings
            && *target == CLUSTER
            && strength == Strength::Hard
            && !self.in_mirror
        {
            let mut path = String::new();
            if let WrittenPath::Constant(constant) = field_path::write(&self.path, leaf, &mut path)
            {
                path.push_str(constant);
            }
            let cluster = Name::from(&*Name::canonical(&name));
            let field = surroundings.field(cluster, path, self.has_zero_weight);
            self.cluster_fields.push(field);
        }
        let found = FoundReference {
            target,
            name,
            strength,
            own_stream: through.is_some_and(|through| through.own_stream),
            mirror: self.in_mirror,
            zero_weight: self.has_zero_weight,
            source: through.map(|through| through.source),
        };
        self.found
            .add(found, |text| field_path::write(&self.path, leaf, text));
    }
}

fn is_needed(needed: Needed, message: &[u8]) -> Result<bool, Malformed> {
    Ok(match needed {
        Needed::Inherited => false,
        Needed::Always => true,
        Needed::If(At(_, number)) => is_on(message, number)?,
        Needed::Unless(At(_, number)) => !is_on(message, number)?,
    })
}

/// Whether a `bool` or `BoolValue` is true.
pub(crate) fn is_on(message: &[u8], number: u32) -> Result<bool, Malformed> {
    let on = match wire::get_bytes(message, number)? {
        Some(wrapped) => wire::get_varint(wrapped, 1)?,
        None => wire::get_varint(message, number)?,
    };
    Ok(on.is_some_and(|on| on != 0))
}

fn supplier(config_source: &[u8]) -> Result<Supplier, Malformed> {
    let mut supplier = Supplier::Elsewhere;
    for field in protobuf::fields(config_source) {
        let (number, _) = field?;
        // The specifiers are a `oneof`, so the last one counts.
        for (At(_, specifier), specified) in schema::CONFIG_SOURCE {
            if *specifier == number {
                supplier = *specified;
            }
        }
    }
    Ok(supplier)
}

fn descend<'a>(mut body: &'a [u8], fields: &[At]) -> Result<Option<&'a [u8]>, Malformed> {
    for At(_, number) in fields {
        match wire::get_bytes(body, *number)? {
            Some(inner) => body = inner,
            None => return Ok(None),
        }
    }
    Ok(Some(body))
}
