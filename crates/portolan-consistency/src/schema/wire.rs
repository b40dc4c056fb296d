//! Applies the plan of a message to its encoded fields, and normalizes messages whose fields are not in order.

use std::borrow::Cow;
use std::collections::BTreeMap;

use portolan_core::internal::protobuf::{Malformed, Value, Wire, fields, last, put_field};

use super::plan::{Field, Members, Message, Oneof};

/// Whether the wire type of a value matches the field. A decoder skips values that do not match, as it skips unknown fields.
#[inline]
pub(super) fn fits(value: Value<'_>, field: &Field) -> bool {
    value.wire() == Some(field.wire) || is_packed(value, field)
}

/// Whether the value is a packed list of numbers.
#[inline]
pub(super) fn is_packed(value: Value<'_>, field: &Field) -> bool {
    field.wire != Wire::Bytes && value.bytes().is_some() && field.is_repeated()
}

/// The key of a map entry. `None` if the entry is malformed.
#[inline(never)]
pub(super) fn key<'a>(entry: &Message, bytes: &'a [u8]) -> Option<Value<'a>> {
    // Numeric keys have no rules, so the plan does not have them.
    let key = entry.fields.first().filter(|field| field.number == 1);
    let wire = key.map_or(Wire::Varint, |key| key.holds.wire());
    let key = last(bytes, 1, wire).ok()?;
    Some(key.unwrap_or_else(|| Value::absent(wire)))
}

/// Tracks whether the fields of a message are in the order that encoders write: no duplicates of singular fields, at
/// most one member of each oneof, adjacent elements of repeated fields, and no duplicate map keys.
///
/// Map keys must also be sorted. This way a comparison with the previous key finds duplicates.
#[derive(Default)]
pub(super) struct Order<'a> {
    seen: Members,
    near: usize,
    key_before: Option<Value<'a>>,
    is_broken: bool,
}

impl<'a> Order<'a> {
    /// Records the next field. `at` is its index in the plan.
    // This runs for each field of each resource, and a call would be a tenth of the validation.
    #[inline(always)]
    pub(super) fn see(&mut self, plan: &Message, at: usize, value: Value<'a>) {
        let field = &plan.fields[at];
        let bit = 1 << at;
        let is_again = self.seen & bit != 0;
        if is_again {
            self.is_broken |= at != self.near || !field.is_repeated();
        }
        if field.is_repeated()
            && let (Some(entry), Value::Bytes(bytes)) = (field.entry(), value)
        {
            let key = key(entry, bytes);
            self.is_broken |= is_again && key <= self.key_before;
            self.key_before = key;
        }
        self.seen |= bit;
        self.near = at;
    }

    /// The fields seen so far.
    pub(super) fn seen(&self) -> Members {
        self.seen
    }

    /// Whether all fields seen so far are in order.
    #[inline]
    pub(super) fn is_kept(&self, plan: &Message) -> bool {
        let is_one = |oneof: &Oneof| {
            let there = self.seen & oneof.members;
            there & there.wrapping_sub(1) == 0
        };
        !self.is_broken && plan.oneofs.iter().all(is_one)
    }
}

/// Returns the message with its fields in [order](Order). If they are not, merges them as a decoder does: the last
/// value of a singular field wins, and occurrences of a nested message are merged.
pub(super) fn normalized<'a>(plan: &Message, bytes: &'a [u8]) -> Result<Cow<'a, [u8]>, Malformed> {
    let mut order = Order::default();
    for field in fields(bytes) {
        let (number, value) = field?;
        if let Some(at) = plan.find(number, order.near)
            && fits(value, &plan.fields[at])
        {
            order.see(plan, at, value);
        }
    }
    if order.is_kept(plan) {
        return Ok(Cow::Borrowed(bytes));
    }
    merged(plan, bytes).map(Cow::Owned)
}

/// Merges the fields of a message as a decoder does, and drops fields that are not in the plan. Numbers stay, because the checks of
/// the structure read flags and enums that have no rule of their own.
fn merged(plan: &Message, bytes: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut found: Vec<Vec<Value<'_>>> = vec![Vec::new(); plan.fields.len()];
    let mut entries = BTreeMap::new();
    let mut free_numbers = BTreeMap::new();
    for field in fields(bytes) {
        let (number, value) = field?;
        let Some(at) = plan.find(number, 0) else {
            if matches!(value, Value::Varint(_)) {
                free_numbers.insert(number, value);
            }
            continue;
        };
        let field = &plan.fields[at];
        if !fits(value, field) {
            continue;
        }
        // A member of a `oneof` replaces the other members.
        for oneof in plan.oneofs {
            if oneof.members & (1 << at) == 0 {
                continue;
            }
            for (other, values) in found.iter_mut().enumerate() {
                if other != at && oneof.members & (1 << other) != 0 {
                    values.clear();
                }
            }
        }
        if !field.is_repeated() && !field.holds.is_message() {
            found[at].clear();
        }
        let end = found[at].len();
        let place = match (field.entry(), value) {
            // An entry replaces an earlier one with the same key.
            (Some(entry), Value::Bytes(bytes)) => {
                *entries.entry((at, key(entry, bytes))).or_insert(end)
            }
            _ => end,
        };
        match found[at].get_mut(place) {
            Some(earlier) => *earlier = value,
            None => found[at].push(value),
        }
    }
    let mut out = Vec::with_capacity(bytes.len());
    for (field, values) in plan.fields.iter().zip(&found) {
        match &values[..] {
            [Value::Bytes(_), _, ..] if !field.is_repeated() => {
                let parts: Vec<_> = values.iter().filter_map(|value| value.bytes()).collect();
                put_field(field.number, Value::Bytes(&parts.concat()), &mut out);
            }
            values => {
                for value in values {
                    put_field(field.number, *value, &mut out);
                }
            }
        }
    }
    for (number, value) in free_numbers {
        put_field(number, value, &mut out);
    }
    Ok(out)
}
