use super::generated::MESSAGES;
use super::plan::Message;

/// Looks up the message of a type URL.
pub(super) fn message_of(type_url: &str) -> Option<&'static Message> {
    // Nearly all URLs have this prefix, which spares the search for the last slash.
    let usual = type_url
        .strip_prefix("type.googleapis.com/")
        .and_then(message_named);
    usual.or_else(|| message_named(type_url.rsplit_once('/')?.1))
}

pub(super) fn message_named(name: &str) -> Option<&'static Message> {
    let at = MESSAGES.binary_search_by_key(&name, |message| message.name);
    at.ok().map(|at| MESSAGES[at])
}
