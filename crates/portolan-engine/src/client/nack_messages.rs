use alloc::sync::Arc;
use alloc::vec::Vec;

use portolan_core::Name;

use super::ResponseNames;

/// The client chooses the messages, so their number has a limit.
const MAX_MESSAGES: usize = 16;

/// The messages of the last NACKs of responses with one resource. Without them, the owner of one invalid resource could be shown the
/// message for another one.
#[derive(Debug, Default)]
pub(crate) struct NackMessages(Vec<(Name, Arc<str>)>);

impl NackMessages {
    /// The client has answered a response, with this message if it NACKed it.
    pub(crate) fn answered(
        &mut self,
        names: &ResponseNames,
        message: Option<impl FnOnce() -> Arc<str>>,
    ) {
        self.0.retain(|(name, _)| !names.contains(name));
        if let Some(message) = message.filter(|_| names.len() == 1) {
            let name = names.names().into_iter().next();
            self.0.extend(name.map(|name| (name.clone(), message())));
            self.0.drain(..self.0.len().saturating_sub(MAX_MESSAGES));
        }
    }

    pub(crate) fn of(&self, name: &Name) -> Option<&Arc<str>> {
        let found = self.0.iter().find(|(known, _)| known == name);
        found.map(|(_, message)| message)
    }
}
