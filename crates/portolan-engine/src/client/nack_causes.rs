use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use portolan_core::Name;
use portolan_core::internal::Blame;
use portolan_core::internal::nack_text::NackText;

use super::ResponseNames;

/// The client chooses the messages, so their number has a limit.
const MAX_MESSAGES: usize = 16;

/// The resources of one type that caused the client's NACKs, each with its message.
///
/// Suppose the client NACKs `a` alone, and then a response with `b` and `c` with a message that lists `b`. Then `a` and `b` are invalid,
/// each with its own message, and `c` is applied. Had the second message listed nothing, `b` and `c` would be suspects. The owner of
/// one resource must not be shown the message for another one.
#[derive(Debug, Default)]
pub(crate) struct NackCauses(Option<Box<Causes>>);

#[derive(Debug, Default)]
struct Causes {
    /// The messages whose invalid resources are known, oldest first.
    explained: VecDeque<(Arc<str>, BTreeSet<Name>)>,
    others: Others,
    /// The resources that can have caused the last NACK. Only kept for secrets, whose errors name none.
    last_names: Vec<Name>,
}

/// The state of the NACKed resources that are not known to be invalid.
#[derive(Debug, Default)]
enum Others {
    /// There is no message for them, for example because the client NACKed them on an earlier stream.
    #[default]
    Unknown,
    /// Any of them can have caused this message.
    Suspects(Arc<str>),
    /// This message concerns a resource that their response lacked. None of them is known to be invalid or applied.
    Bystanders(Arc<str>),
    /// Each message has listed all invalid resources of its response.
    Applied,
}

impl NackCauses {
    /// A new answer of the client replaces its earlier ones to these resources.
    pub(crate) fn forget(&mut self, names: &ResponseNames) {
        let Some(causes) = &mut self.0 else {
            return;
        };
        for (_, invalid) in &mut causes.explained {
            invalid.retain(|name| !names.contains(name));
        }
        causes.explained.retain(|(_, invalid)| !invalid.is_empty());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn clear(&mut self) {
        self.0 = None;
    }

    /// The client has NACKed a response with these names. `has_earlier` is whether it still rejects resources of other responses.
    pub(crate) fn nacked(
        &mut self,
        names: &ResponseNames,
        text: &NackText<'_>,
        message: Arc<str>,
        has_earlier: bool,
    ) {
        let causes = self.0.get_or_insert_default();
        let names = names.names();
        let is_alone = names.len() == 1;
        let mut invalid = BTreeSet::new();
        for name in names {
            if is_alone || text.lists(name) {
                invalid.insert(name.clone());
            }
        }

        let is_explained = is_alone || (text.is_complete() && !invalid.is_empty());
        if !is_explained {
            causes.others = Others::Suspects(Arc::clone(&message));
        } else if !has_earlier {
            // An earlier NACK may have suspects, which this message does not clear.
            causes.others = Others::Applied;
        }

        if !invalid.is_empty() {
            causes.explained.push_back((message, invalid));
        }
        if causes.explained.len() > MAX_MESSAGES {
            // The resources of the forgotten message must not count as applied.
            causes.explained.pop_front();
            causes.others = Others::Unknown;
        }
    }

    /// The client has NACKed a response because it lacks a resource.
    pub(crate) fn nacked_for_lack(&mut self, message: Arc<str>) {
        self.0.get_or_insert_default().others = Others::Bystanders(message);
    }

    /// Whether the last NACK has no cause among the suspects, even if there is only one.
    pub(crate) fn is_for_lack(&self) -> bool {
        let causes = self.0.as_ref();
        causes.is_some_and(|causes| matches!(causes.others, Others::Bystanders(_)))
    }

    /// Sets the message for resources that the client NACKed on an earlier stream.
    pub(crate) fn suspect_all(&mut self, message: Arc<str>) {
        self.0.get_or_insert_default().others = Others::Suspects(message);
    }

    pub(crate) fn set_last_names(&mut self, names: Vec<Name>) {
        self.0.get_or_insert_default().last_names = names;
    }

    pub(crate) fn last_names(&self) -> &[Name] {
        self.0.as_ref().map_or(&[], |causes| &causes.last_names)
    }

    /// The blame and the message of a resource that counts as NACKed.
    pub(crate) fn of(&self, name: &Name) -> (Blame, Option<Arc<str>>) {
        let Some(causes) = &self.0 else {
            return (Blame::Suspect, None);
        };
        for (message, invalid) in &causes.explained {
            if invalid.contains(name) {
                return (Blame::Invalid, Some(Arc::clone(message)));
            }
        }
        match &causes.others {
            Others::Unknown => (Blame::Suspect, None),
            Others::Suspects(message) | Others::Bystanders(message) => {
                (Blame::Suspect, Some(Arc::clone(message)))
            }
            Others::Applied => (Blame::Applied, None),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    fn nack(causes: &mut NackCauses, names: &[&str], message: &str, has_earlier: bool) {
        let names = ResponseNames::Names(names.iter().map(|name| Name::from(*name)).collect());
        causes.forget(&names);
        causes.nacked(
            &names,
            &NackText::read(message),
            message.into(),
            has_earlier,
        );
    }

    fn blames<const N: usize>(causes: &NackCauses, names: [&str; N]) -> [Blame; N] {
        names.map(|name| causes.of(&name.into()).0)
    }

    #[test]
    fn each_listed_resource_is_invalid_and_the_others_are_applied() {
        let mut causes = NackCauses::default();
        let message = "Error adding/updating listener(s) a: bad\nc: bad\n";
        nack(&mut causes, &["a", "b", "c"], message, false);
        assert_eq!(
            blames(&causes, ["a", "b", "c"]),
            [Blame::Invalid, Blame::Applied, Blame::Invalid]
        );
    }

    #[test]
    fn a_resource_that_was_nacked_alone_keeps_its_own_message() {
        let mut causes = NackCauses::default();
        nack(&mut causes, &["a"], "first", false);
        nack(&mut causes, &["b", "c"], "second", true);
        let of = |name: &str| causes.of(&name.into());
        assert_eq!(of("a"), (Blame::Invalid, Some("first".into())));
        assert_eq!(of("b"), (Blame::Suspect, Some("second".into())));
    }

    #[test]
    fn a_list_does_not_clear_the_suspects_of_an_earlier_nack() {
        let mut causes = NackCauses::default();
        nack(&mut causes, &["a", "b"], "malformed", false);
        let message = "Error adding/updating cluster(s) c: bad";
        nack(&mut causes, &["c", "d"], message, true);
        assert_eq!(
            blames(&causes, ["a", "c"]),
            [Blame::Suspect, Blame::Invalid]
        );
    }

    #[test]
    fn a_list_without_a_resource_of_the_response_clears_nothing() {
        let mut causes = NackCauses::default();
        let message = "Error adding/updating cluster(s) other: bad";
        nack(&mut causes, &["a", "b"], message, false);
        assert_eq!(blames(&causes, ["a", "b"]), [Blame::Suspect; 2]);
    }

    #[test]
    fn a_resource_whose_message_was_forgotten_is_a_suspect() {
        let mut causes = NackCauses::default();
        for number in 0..=MAX_MESSAGES {
            nack(&mut causes, &[&format!("r{number}")], "bad", number > 0);
        }
        assert_eq!(
            blames(&causes, ["r0", "r1"]),
            [Blame::Suspect, Blame::Invalid]
        );
    }
}
