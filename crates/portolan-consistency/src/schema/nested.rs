//! Visits the messages inside an encoded message. Malformed bytes end a message, because the validator reports them.

use portolan_core::internal::protobuf::{self, Value};

use super::location::{Location, Step};
use super::messages::message_of;
use super::plan::{Holds, Members, Message};
use super::structure::{Body, NamedField};
use super::wire;

const ANY_URL: NamedField = NamedField("type_url", 1);
const ANY_VALUE: NamedField = NamedField("value", 2);

/// Calls `visit` for the message in each field. That includes the content of an `Any` of a known type.
pub(super) fn for_each_nested<'a>(
    plan: &'static Message,
    body: Body<'a>,
    location: &Location<'_>,
    mut visit: impl FnMut(&'static Message, Body<'a>, &Location<'_>),
) {
    let mut previous = None;
    // The elements of a repeated field need not be adjacent, so each field has its own count.
    let mut counts = [0_u32; Members::BITS as usize];
    for (number, value) in protobuf::fields(body.as_bytes()).map_while(Result::ok) {
        let (Some(at), Value::Bytes(bytes)) = (plan.find(number, previous.unwrap_or(0)), value)
        else {
            continue;
        };
        let position = counts[at] as usize;
        counts[at] += 1;
        previous = Some(at);
        let field = &plan.fields[at];
        let inner = if plan.entry {
            location.at_part(field.name)
        } else if let Some(map) = field.entry() {
            let key = wire::key(map, bytes).unwrap_or(Value::Bytes(b"?"));
            location.at(plan, field.name, Step::Entry(field.name, key))
        } else if field.is_repeated() {
            location.at(plan, field.name, Step::Element(field.name, position))
        } else {
            location.at(plan, field.name, Step::Field(field.name))
        };
        let content = Body::new(bytes);
        match field.holds {
            Holds::Message(nested) => visit(nested, content, &inner),
            Holds::Any => {
                if let Some(packed) = message_of(content.text(ANY_URL)) {
                    let value = content.message(ANY_VALUE).unwrap_or(Body::EMPTY);
                    visit(packed, value, &inner.at_typed(packed));
                }
            }
            _ => {}
        }
    }
}
