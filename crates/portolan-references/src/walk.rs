//! Finds the references in an encoded message, by the table in `schema/`.

use std::borrow::Cow;
use std::collections::BTreeSet;

use portolan_core::internal::protobuf::{self, Value};
use portolan_core::internal::{FoundReference, ReferenceCollector};
use portolan_core::well_known::{FILTER_CHAIN, LISTENER, ROUTE, SECRET, VIRTUAL_HOST};
use portolan_core::{Facts, SourceId, Strength, TypeUrl};

use super::field_path::{self, Step};
use super::moves::weight_of;
use super::schema::{self, At, Discovers, Field, Holds, Message, Needed, Supplier, Unnamed};
use super::wire::{self, Malformed};

/// A route configuration has about one reference for this number of bytes, if its hosts are simple.
const BYTES_PER_ROUTE: usize = 96;

/// The most references for which room is reserved in advance.
const MAX_RESERVED: usize = 1024;

/// Maximum depth of nested messages. Realistic configurations have about a third of it.
const MAX_DEPTH: usize = 64;

/// The state while reading a message.
///
/// Each byte is read once for each message that contains it. The cost is therefore limited to the length of the message
/// times [`MAX_DEPTH`].
pub(super) struct Walk<'a> {
    found: ReferenceCollector<'a>,
    /// Whether a route may choose its cluster at run time.
    may_choose_cluster: bool,
    way: Vec<Step<'a>>,
    /// Whether requests fail without the clusters at the current position.
    needed: bool,
    /// Whether the client accepts the resource without the clusters of its mirrors.
    has_optional_mirrors: bool,
    /// Whether the current position is in such a mirror.
    in_mirror: bool,
    /// Whether the current field is the name of a weighted cluster with the weight 0.
    has_zero_weight: bool,
    /// Set inside the filter chain matcher of a listener with FCDS: the source of chains, and the names of inline chains.
    chains: Option<(Through, BTreeSet<&'a [u8]>)>,
    /// Set inside an on-demand certificate selector: the source of its secrets.
    secrets: Option<Through>,
}

/// The `ConfigSource` of a reference.
#[derive(Clone, Copy)]
struct Through {
    source: SourceId,
    own_stream: bool,
}

/// Returns facts with the references of a message in their order. Several references to one name through the same `ConfigSource`
/// count as one. If one of them is hard, the result is hard and has the path of that one.
pub(super) fn facts(
    type_url: &TypeUrl,
    message: &'static Message,
    body: &[u8],
) -> Result<Facts, Malformed> {
    let expected = if *type_url == ROUTE {
        MAX_RESERVED.min(body.len() / BYTES_PER_ROUTE)
    } else {
        0
    };
    let mut walk = Walk {
        found: ReferenceCollector::with_capacity(expected),
        may_choose_cluster: false,
        way: Vec::new(),
        needed: false,
        has_optional_mirrors: *type_url == VIRTUAL_HOST
            || (*type_url == ROUTE && !is_on(body, schema::VALIDATE_CLUSTERS.1)?),
        in_mirror: false,
        has_zero_weight: false,
        chains: None,
        secrets: None,
    };
    walk.message(message, body)?;
    if *type_url == LISTENER {
        walk.discover_chains(body)?;
    }
    let facts = walk.found.into_facts();
    if walk.may_choose_cluster {
        return Ok(facts);
    }
    Ok(facts.naming_all_clusters())
}

impl<'a> Walk<'a> {
    fn message(&mut self, message: &'static Message, body: &'a [u8]) -> Result<(), Malformed> {
        if self.way.len() > MAX_DEPTH {
            return Ok(());
        }
        if let Some(discovers) = &message.discovers {
            self.discover(discovers, body)?;
        }
        let mut seen = [0_u32; schema::MAX_FIELDS];
        for field in protobuf::fields(body) {
            let (number, Value::Bytes(value)) = field? else {
                continue;
            };
            self.may_choose_cluster |= schema::chooses_cluster(message, number);
            let Some(at) = message.fields.iter().position(|f| f.number == number) else {
                continue;
            };
            let field = &message.fields[at];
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
        let depth = self.way.len();
        self.way.push(step);
        let walked = match holds {
            Holds::Name(target, strength) => wire::text(value).map(|name| {
                let strength = if self.needed {
                    Strength::Hard
                } else {
                    *strength
                };
                self.find(target, name.into(), strength, None, None);
            }),
            Holds::SelectedSecret => wire::text(value).map(|name| {
                if self.secrets.is_some() {
                    self.find(
                        const { &SECRET },
                        name.into(),
                        Strength::Soft,
                        self.secrets,
                        None,
                    );
                }
            }),
            Holds::Message(message) => self.message(message, value),
            Holds::Any | Holds::Entry(_) => self.any(value),
        };
        self.way.truncate(depth);
        walked
    }

    /// Unknown and invalid messages have no references.
    fn any(&mut self, any: &'a [u8]) -> Result<(), Malformed> {
        let url = wire::get_text(any, 1)?;
        let value = wire::get_bytes(any, 2)?.unwrap_or_default();
        let name = url.rsplit_once('/').map_or("", |(_, name)| name);
        if name == "google.protobuf.StringValue" {
            return self.chain_action(value);
        }
        let Some(message) = schema::in_any(name) else {
            return Ok(());
        };
        if let Some(Step::Field(_)) = self.way.last() {
            self.way.pop();
        }
        self.way.push(Step::Typed(message));
        let before = self.found.count();
        let walked = if std::ptr::eq(message, &schema::ON_DEMAND_SELECTOR) {
            self.selector(value)
        } else {
            self.message(message, value)
        };
        if walked.is_err() {
            self.found.truncate(before);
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

    /// Reads the `ConfigSource` at the end of `way`. Returns `None` if it names no management server.
    fn through(
        &mut self,
        way: &[At],
        config_source: &'a [u8],
    ) -> Result<Option<Through>, Malformed> {
        let own_stream = match supplier(config_source)? {
            Supplier::Sender => false,
            Supplier::Named => true,
            Supplier::Elsewhere => return Ok(None),
        };
        if own_stream {
            let outside = self.way.len();
            self.way
                .extend(way.iter().map(|At(field, _)| Step::Field(field)));
            let walked = self.message(&schema::NAMED_SERVER, config_source);
            self.way.truncate(outside);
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
        self.chains = Some((through, inline));
        self.way.push(Step::Field(schema::CHAIN_MATCHER.0));
        let matcher = descend(listener, &[schema::CHAIN_MATCHER])?;
        self.message(&schema::MATCHER, matcher.unwrap_or_default())
    }

    /// Reads a `StringValue`, which is the name of a chain in the matcher of a listener.
    fn chain_action(&mut self, value: &'a [u8]) -> Result<(), Malformed> {
        let Some((through, inline)) = &self.chains else {
            return Ok(());
        };
        let (through, name) = (*through, wire::get_bytes(value, 1)?.unwrap_or_default());
        if !inline.contains(name) {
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
        let target = match discovers.list {
            Some(list) if !name.ends_with("/*") => list,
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
            .add(found, |text| field_path::write(&self.way, leaf, text));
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
fn is_on(message: &[u8], number: u32) -> Result<bool, Malformed> {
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
        let mut specifiers = schema::CONFIG_SOURCE.iter();
        if let Some((_, specified)) = specifiers.find(|(at, _)| at.1 == number) {
            supplier = *specified;
        }
    }
    Ok(supplier)
}

fn descend<'a>(mut body: &'a [u8], way: &[At]) -> Result<Option<&'a [u8]>, Malformed> {
    for At(_, number) in way {
        match wire::get_bytes(body, *number)? {
            Some(inner) => body = inner,
            None => return Ok(None),
        }
    }
    Ok(Some(body))
}
