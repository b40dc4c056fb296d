//! Writes the names in a response like the client does (C-332).

use portolan_core::{Resource, Selection};

use crate::message::Response;
use crate::subscription::Spellings;

pub(super) fn respell(response: &mut Response, spellings: &Spellings) {
    if spellings.is_empty() {
        return;
    }
    let heartbeats = response
        .heartbeats
        .iter_mut()
        .map(|heartbeat| &mut heartbeat.name);
    for name in response
        .removed
        .iter_mut()
        .chain(&mut response.missing)
        .chain(heartbeats)
    {
        if let Some(written) = spellings.of(name) {
            *name = written;
        }
    }
    for error in &mut response.errors {
        if let Some(respelled) = respelled(error, spellings) {
            *error = respelled;
        }
    }
    // A new selection would not share its encoding with other streams.
    if response
        .resources
        .iter()
        .all(|resource| respelled(resource, spellings).is_none())
    {
        return;
    }
    let resources = response.resources.iter();
    let resources = resources
        .map(|resource| respelled(resource, spellings).unwrap_or_else(|| resource.clone()));
    response.resources = Selection::of(resources);
}

fn respelled(resource: &Resource, spellings: &Spellings) -> Option<Resource> {
    resource.respelled(|name| spellings.of(name))
}
