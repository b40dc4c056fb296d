use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use alloc::string::String;

use portolan_core::Name;

/// Replies that the client waits for, even if no resource changed (C-259). `Turn::compose` clears them all, and only adds the subscribed
/// names with a pending entry again. Code that adds a reply to a type that the turn has passed must set `Client::needs_turn`.
#[derive(Debug, Default)]
pub(crate) struct PendingReplies {
    /// How to reply to the first request of the type.
    initial: Option<InitialReply>,
    /// Whether the client subscribed to `*`: the reply holds everything that the wildcard covers.
    wildcard: bool,
    /// Whether a TTL must be extended, for a type whose responses hold every subscribed resource.
    refresh: bool,
    /// Whether each subscribed name counts as a [`ReplyReason::Resend`], unless the client NACKed it. `names` does not list them.
    resends_all: bool,
    names: BTreeMap<Name, ReplyReason>,
    /// Total length of `names`.
    bytes: usize,
}

/// How to reply to the first request of a type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum InitialReply {
    /// With all subscribed resources. If the client has resources from an earlier stream, a SotW response is sent even if it
    /// is empty.
    Full { resumes: bool },
    /// SotW reconnect with a wildcard and this `version_info`: not at all, if that is still the current version (C-086).
    ResumeVersion(String),
    /// Delta reconnect with `initial_resource_versions`: with the differences only (C-170). With `even_if_empty`, a wildcard
    /// gets a response although there are none.
    ResumeVersions { even_if_empty: bool },
}

/// Why a name needs a reply. `Draft::add_replies` handles each reason. A full-state response only follows the reasons that
/// `full_state::needs_reply` lists, and `PendingReplies::add` lists those that never replace an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplyReason {
    /// The client subscribed to it, perhaps again.
    Subscribed,
    /// A transition delays the reply to an earlier subscription. It is answered like `Subscribed`, but the name is not new.
    Delayed,
    /// The client unsubscribed from it, and a wildcard covers it (C-167).
    Unsubscribed,
    /// The client unsubscribed from it without a wildcard. Its resource is re-sent if the client is subscribed to another
    /// identifier of it.
    OtherIdentifiers,
    /// The client NACKed it, and it is sent once more. There is no reply if it does not exist.
    NackRetry,
    /// The client NACKed it, and the cause may have been [repaired](super::repairs) since. The reply has the resource or its
    /// removal.
    Repair,
    /// A resource that refers to it was sent (C-260). There is no reply if it does not exist.
    Resend,
    /// The name is the prefix of the virtual hosts of a route configuration that was sent. The reply has these hosts, or else
    /// reports the prefix as removed.
    NewPrefix,
    /// The name is a LEDS collection that another cluster starts to watch (C-461). The reply has its members, or else reports it as
    /// removed, because the cluster also waits for an empty collection.
    NewWatcher,
}

impl PendingReplies {
    pub(crate) fn is_empty(&self) -> bool {
        let concerns_all = self.wildcard || self.refresh || self.resends_all;
        self.initial.is_none() && !concerns_all && self.names.is_empty()
    }

    /// Whether a reply is pending that no transition delays, and that is more than a refresh of TTLs.
    pub(crate) fn has_undelayed(&self) -> bool {
        let concerns_all = self.initial.is_some() || self.wildcard || self.resends_all;
        let mut reasons = self.names.values();
        concerns_all || reasons.any(|reason| *reason != ReplyReason::Delayed)
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Replies to a first request.
    pub(crate) fn start(&mut self, reply: InitialReply, wildcard: bool) {
        *self = Self {
            initial: Some(reply),
            wildcard,
            ..Self::default()
        };
    }

    /// The client has all resources that it requested first. Names with a reply of their own remain.
    pub(crate) fn skip_initial(&mut self) {
        self.initial = None;
        self.wildcard = false;
    }

    pub(crate) fn initial(&self) -> Option<&InitialReply> {
        self.initial.as_ref()
    }

    pub(crate) fn is_initial(&self) -> bool {
        self.initial.is_some()
    }

    /// Whether the client resumes with `initial_resource_versions`, so that the reply holds only differences.
    pub(crate) fn resumes_versions(&self) -> bool {
        matches!(self.initial, Some(InitialReply::ResumeVersions { .. }))
    }

    /// Whether a delta client waits for a reply to its wildcard, even for an empty one (C-160).
    pub(crate) fn needs_wildcard_reply(&self) -> bool {
        match self.initial {
            Some(InitialReply::ResumeVersions { even_if_empty }) => self.wildcard && even_if_empty,
            _ => self.wildcard,
        }
    }

    /// Whether this replies to the first request of a client that has resources from an earlier stream (SotW).
    pub(crate) fn resumes(&self) -> bool {
        let resumes = |reply: &InitialReply| *reply != InitialReply::Full { resumes: false };
        self.initial.as_ref().is_some_and(resumes)
    }

    /// The client requested something else than it brought a version of: that version does not answer the request.
    pub(crate) fn require_full(&mut self) {
        let resumes = self.resumes();
        if let Some(initial) = &mut self.initial {
            *initial = InitialReply::Full { resumes };
        }
    }

    pub(crate) fn wildcard(&self) -> bool {
        self.wildcard
    }

    pub(crate) fn set_wildcard(&mut self, wildcard: bool) {
        self.wildcard = wildcard;
    }

    pub(crate) fn refresh(&self) -> bool {
        self.refresh
    }

    pub(crate) fn set_refresh(&mut self, refresh: bool) {
        self.refresh = refresh;
    }

    pub(crate) fn resends_all(&self) -> bool {
        self.resends_all
    }

    pub(crate) fn set_resends_all(&mut self) {
        self.resends_all = true;
    }

    pub(crate) fn names(&self) -> &BTreeMap<Name, ReplyReason> {
        &self.names
    }

    /// Total length of the names.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the client subscribed to the name and has not received a reply.
    pub(crate) fn is_subscribed(&self, name: &str) -> bool {
        let reason = self.names.get(name);
        matches!(reason, Some(ReplyReason::Subscribed | ReplyReason::Delayed))
    }

    /// The [subscribed](Self::is_subscribed) names, without those whose reply a transition has delayed.
    pub(crate) fn new_subscriptions(&self) -> impl Iterator<Item = &Name> {
        let new = self
            .names
            .iter()
            .filter(|(_, reason)| **reason == ReplyReason::Subscribed);
        new.map(|(name, _)| name)
    }

    /// Adds a name. A reply to the client's own request takes precedence over a resend.
    pub(crate) fn add(&mut self, name: Name, reason: ReplyReason) {
        let is_resend = matches!(
            reason,
            ReplyReason::NackRetry
                | ReplyReason::Repair
                | ReplyReason::Resend
                | ReplyReason::NewWatcher
        );
        match self.names.entry(name) {
            Entry::Vacant(entry) => {
                self.bytes += entry.key().len();
                entry.insert(reason);
            }
            Entry::Occupied(mut entry) if !is_resend => {
                entry.insert(reason);
            }
            Entry::Occupied(_) => {}
        }
    }

    pub(crate) fn remove(&mut self, name: &Name) {
        if self.names.remove(name).is_some() {
            self.bytes -= name.len();
        }
    }

    /// A wildcard ended: removes the replies that only it required. `is_subscribed` returns whether the client is still
    /// subscribed to a name.
    pub(crate) fn end_wildcard(&mut self, is_subscribed: impl Fn(&Name) -> bool) {
        self.wildcard = false;
        let bytes = &mut self.bytes;
        self.names.retain(|name, reason| {
            if *reason == ReplyReason::Unsubscribed {
                *reason = ReplyReason::OtherIdentifiers;
            }
            let kept = *reason == ReplyReason::OtherIdentifiers || is_subscribed(name);
            *bytes -= if kept { 0 } else { name.len() };
            kept
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_all_names_is_counted() {
        let mut replies = PendingReplies::default();
        replies.add("abc".into(), ReplyReason::Subscribed);
        replies.add("abc".into(), ReplyReason::Subscribed);
        replies.add("de".into(), ReplyReason::Subscribed);
        replies.add("fgh".into(), ReplyReason::Resend);
        replies.add("i".into(), ReplyReason::Unsubscribed);
        assert_eq!(replies.bytes(), 9);
        replies.end_wildcard(|name| ["abc", "fgh"].contains(&name.as_str()));
        assert_eq!(replies.names()["i"], ReplyReason::OtherIdentifiers);
        assert_eq!(replies.bytes(), 7);
        replies.remove(&"abc".into());
        replies.remove(&"abc".into());
        assert_eq!(replies.bytes(), 4);
        replies.start(InitialReply::Full { resumes: false }, false);
        assert_eq!(replies.bytes(), 0);
    }

    #[test]
    fn a_resend_does_not_replace_the_reply_to_a_subscription() {
        let mut replies = PendingReplies::default();
        replies.add("a".into(), ReplyReason::Subscribed);
        replies.add("a".into(), ReplyReason::Resend);
        assert!(replies.is_subscribed("a"));
    }
}
