use super::generated::MESSAGES;
use super::plan::Message;

/// Looks up the message of a type URL.
pub(super) fn message_of(type_url: &str) -> Option<&'static Message> {
    message_named(type_url.rsplit_once('/')?.1)
}

pub(super) fn message_named(name: &str) -> Option<&'static Message> {
    let at = MESSAGES.binary_search_by_key(&name, |message| message.name);
    at.ok().map(|at| MESSAGES[at])
}
