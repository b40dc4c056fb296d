//! Shortens two versions of a large message before they are printed and compared.
//!
//! An element of a list that both versions have is replaced by a stub with only its name. The stubs keep the names, the order and the
//! positions, so a comparison of the shortened versions finds the same fields. That comparison pairs the elements by their names if
//! each has its own, and otherwise by their positions, except for an equal end.

use std::collections::{BTreeSet, HashMap, HashSet};

use portolan_core::internal::field_numbers::any;
use portolan_core::internal::protobuf::{Value, fields, repeated};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use crate::encode::delimit;
use crate::schema::message_type;

/// A message up to this encoded size stays whole.
const MAX_WHOLE: usize = 32 * 1024;

/// The number of nested messages that are shortened.
const MAX_DEPTH: usize = 32;

/// The old and the new version of something.
type Both<T> = [T; 2];

/// The replacements of elements, by their field number and their position.
type Replacements = Both<HashMap<(u32, usize), Vec<u8>>>;

/// Both versions without the content of their equal elements. `None` if they stay whole.
#[must_use]
pub fn abridge(type_url: &str, bodies: [&[u8]; 2]) -> Option<[Vec<u8>; 2]> {
    abridge_message(&message_type(type_url)?, bodies, 0)
}

fn abridge_message(
    message: &MessageDescriptor,
    bodies: Both<&[u8]>,
    depth: usize,
) -> Option<Both<Vec<u8>>> {
    if depth == MAX_DEPTH || bodies.iter().all(|body| body.len() <= MAX_WHOLE) {
        return None;
    }
    let mut replacements = Replacements::default();
    if message.full_name() == "google.protobuf.Any" {
        let [old_url, new_url] = bodies.map(|body| only(body, any::TYPE_URL));
        let url = old_url.filter(|_| old_url == new_url)?;
        let packed = message_type(str::from_utf8(url).ok()?)?;
        let values = [only(bodies[0], any::VALUE)?, only(bodies[1], any::VALUE)?];
        let shortened = abridge_message(&packed, values, depth + 1)?;
        replace(&mut replacements, any::VALUE, [0, 0], shortened);
    } else if !has_own_form(message) {
        let present = fields(bodies[0]).map_while(Result::ok);
        for number in BTreeSet::from_iter(present.map(|(number, _)| number)) {
            if let Some(field) = message.get_field(number) {
                abridge_field(&field, bodies, depth, &mut replacements);
            }
        }
    }
    if replacements[0].is_empty() {
        return None;
    }
    let [old, new] = [0, 1].map(|side| rewrite(bodies[side], &replacements[side]));
    Some([old?, new?])
}

/// Whether the JSON of a message is something else than an object with its fields.
fn has_own_form(message: &MessageDescriptor) -> bool {
    message.package_name() == "google.protobuf"
}

fn abridge_field(
    field: &FieldDescriptor,
    bodies: Both<&[u8]>,
    depth: usize,
    replacements: &mut Replacements,
) {
    let Kind::Message(message) = field.kind() else {
        return;
    };
    let number = field.number();
    let lists = bodies.map(|body| Vec::from_iter(repeated(body, number)));
    if !field.is_list() {
        // A decoder merges several values of a single field.
        if let ([old], [new]) = (&lists[0][..], &lists[1][..])
            && !field.is_map()
            && let Some(shortened) = abridge_message(&message, [old, new], depth + 1)
        {
            replace(replacements, number, [0, 0], shortened);
        }
        return;
    }
    if has_own_form(&message) {
        return;
    }
    let name_field = message.get_field_by_name("name");
    let name_field = name_field.filter(|field| field.kind() == Kind::String && !field.is_list());
    let name_number = name_field.map(|field| field.number());
    let names = lists.each_ref().map(|list| {
        let names = list
            .iter()
            .map(|element| repeated(element, name_number?).last());
        names.collect::<Vec<_>>()
    });
    let pairs = pairs_by_name(&names).unwrap_or_else(|| pairs_by_position(&lists));
    for positions in pairs {
        let [old, new] = [0, 1].map(|side| lists[side][positions[side]]);
        let name = names[0][positions[0]];
        if old == new {
            let mut stub = Vec::new();
            if let Some((name_number, name)) = name_number.zip(name) {
                stub.extend_from_slice(name);
                delimit(name_number, 0, &mut stub);
            }
            replace(replacements, number, positions, [stub.clone(), stub]);
        } else if name == names[1][positions[1]]
            && let Some(shortened) = abridge_message(&message, [old, new], depth + 1)
        {
            replace(replacements, number, positions, shortened);
        }
    }
}

/// `None` unless each element has a name of its own.
fn pairs_by_name(names: &Both<Vec<Option<&[u8]>>>) -> Option<Vec<Both<usize>>> {
    let mut new_positions = HashMap::new();
    for (at, name) in names[1].iter().enumerate() {
        if new_positions.insert((*name)?, at).is_some() {
            return None;
        }
    }
    let mut seen = HashSet::new();
    let mut pairs = Vec::new();
    for (at, name) in names[0].iter().enumerate() {
        let name = (*name)?;
        if !seen.insert(name) {
            return None;
        }
        pairs.extend(new_positions.get(name).map(|new| [at, *new]));
    }
    Some(pairs)
}

fn pairs_by_position([old, new]: &Both<Vec<&[u8]>>) -> Vec<Both<usize>> {
    if old.len() == new.len() {
        return (0..old.len()).map(|at| [at, at]).collect();
    }
    let ends = old.iter().rev().zip(new.iter().rev());
    let end = ends.take_while(|(old, new)| old == new).count();
    let starts = old[..old.len() - end].iter().zip(&new[..new.len() - end]);
    let start = starts.take_while(|(old, new)| old == new).count();
    // The search for the equal end can meet the last element of the equal start, so that one stays whole.
    let of_start = (0..start.saturating_sub(1)).map(|at| [at, at]);
    let of_end = (1..=end).map(|back| [old.len() - back, new.len() - back]);
    of_start.chain(of_end).collect()
}

fn replace(
    replacements: &mut Replacements,
    number: u32,
    positions: Both<usize>,
    values: Both<Vec<u8>>,
) {
    for (side, value) in values.into_iter().enumerate() {
        replacements[side].insert((number, positions[side]), value);
    }
}

/// The value of a field that occurs once.
fn only(body: &[u8], number: u32) -> Option<&[u8]> {
    let mut values = repeated(body, number);
    values.next().filter(|_| values.next().is_none())
}

/// `None` if the message is malformed.
fn rewrite(body: &[u8], replacements: &HashMap<(u32, usize), Vec<u8>>) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    let mut counts = HashMap::<u32, usize>::new();
    for field in fields(body).encoded() {
        let (number, value, encoded) = field.ok()?;
        let mut replacement = None;
        if let Value::Bytes(_) = value {
            let count = counts.entry(number).or_default();
            replacement = replacements.get(&(number, *count));
            *count += 1;
        }
        let start = out.len();
        match replacement {
            Some(replacement) => {
                out.extend_from_slice(replacement);
                delimit(number, start, &mut out);
            }
            None => out.extend_from_slice(encoded),
        }
    }
    Some(out)
}
