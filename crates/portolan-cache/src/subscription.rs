use std::collections::BTreeSet;
use std::mem;

use portolan_core::{Name, SubscriptionChange};

/// Maximum number of names for which a stream is woken individually. A stream with more names is probably affected by
/// most changes. It is woken by every change, and its names need no memory here.
pub(crate) const MAX_WATCHED: usize = 1_024;

/// The subscription of a stream to one type. It may cause surplus wake-ups, but must not miss one, or the client would stay outdated.
#[derive(Debug, Default)]
pub(crate) struct Subscription {
    wildcard: bool,
    names: SubscribedNames,
}

#[derive(Debug)]
enum SubscribedNames {
    Few(BTreeSet<Name>),
    /// Too many names to store. Contains their number.
    Many(usize),
}

/// The change in what wakes a stream.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Watch {
    /// Changes of individual names, with these differences.
    Names {
        added: Vec<Name>,
        removed: Vec<Name>,
    },
    /// Every change, instead of changes of these names.
    Everything { instead_of: Vec<Name> },
    /// Changes of these names, instead of every change.
    Only { names: Vec<Name> },
    /// Every change woke the stream before, and still does.
    Same,
}

impl Subscription {
    pub(crate) fn apply(&mut self, change: &SubscriptionChange<'_>) -> Watch {
        self.apply_within(change, MAX_WATCHED)
    }

    /// Applies a change. With more than `max` names, every change wakes the stream until it has none.
    pub(crate) fn apply_within(&mut self, change: &SubscriptionChange<'_>, max: usize) -> Watch {
        let was_broad = self.is_broad();
        // The names are only copied if individual subscriptions may end.
        let before = if !was_broad && (change.wildcard || self.may_exceed(change.added.len(), max))
        {
            self.watched()
        } else {
            Vec::new()
        };
        self.wildcard = change.wildcard;
        let (added, removed) = self.names.apply(change, max);
        match (was_broad, self.is_broad()) {
            (false, false) => Watch::Names { added, removed },
            (false, true) => Watch::Everything { instead_of: before },
            (true, false) => Watch::Only {
                names: self.watched(),
            },
            (true, true) => Watch::Same,
        }
    }

    /// The names that wake the stream individually.
    pub(crate) fn watched(&self) -> Vec<Name> {
        match &self.names {
            SubscribedNames::Few(names) if !self.wildcard && !names.is_empty() => {
                names.iter().cloned().collect()
            }
            _ => Vec::new(),
        }
    }

    /// Whether `more` names could raise the number of stored ones above `max`.
    pub(crate) fn may_exceed(&self, more: usize, max: usize) -> bool {
        matches!(&self.names, SubscribedNames::Few(names) if names.len() + more > max)
    }

    pub(crate) fn is_wildcard(&self) -> bool {
        self.wildcard
    }

    /// Whether every change wakes the stream.
    pub(crate) fn is_broad(&self) -> bool {
        self.wildcard || matches!(self.names, SubscribedNames::Many(_))
    }
}

impl Default for SubscribedNames {
    fn default() -> Self {
        Self::Few(BTreeSet::new())
    }
}

impl SubscribedNames {
    /// Returns the added and removed names. They are only known while individual names are stored.
    fn apply(&mut self, change: &SubscriptionChange<'_>, max: usize) -> (Vec<Name>, Vec<Name>) {
        if let Self::Few(names) = self
            && change.added.len() > max
        {
            *self = Self::Many(names.len());
        }
        let mut added = Vec::new();
        let mut removed = Vec::new();
        for name in change.removed {
            match self {
                Self::Few(names) => removed.extend(names.take(name)),
                Self::Many(count) => *count = count.saturating_sub(1),
            }
        }
        match self {
            Self::Few(names) => {
                let new = change
                    .added
                    .iter()
                    .filter(|name| names.insert((*name).clone()));
                added.extend(new.cloned());
            }
            Self::Many(count) => *count += change.added.len(),
        }
        match self {
            Self::Few(names) if names.len() > max => *self = Self::Many(names.len()),
            // The set of names is known to be empty, so names can be stored again.
            Self::Many(0) => drop(mem::take(self)),
            _ => {}
        }
        (added, removed)
    }
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::ENDPOINT;

    use super::*;

    fn apply(
        subscription: &mut Subscription,
        added: &[&str],
        removed: &[&str],
        wildcard: bool,
    ) -> Watch {
        let [added, removed] = [added, removed].map(names);
        subscription.apply(&SubscriptionChange::new(
            &ENDPOINT, &added, &removed, wildcard,
        ))
    }

    fn names(names: &[&str]) -> Vec<Name> {
        names.iter().copied().map(Name::from).collect()
    }

    #[test]
    fn names_are_watched_individually_without_a_wildcard() {
        let mut subscription = Subscription::default();
        let watch = apply(&mut subscription, &["a", "b"], &[], false);
        let (added, removed) = (names(&["a", "b"]), names(&[]));
        assert_eq!(watch, Watch::Names { added, removed });
        let watch = apply(&mut subscription, &["c"], &["a"], true);
        let instead_of = names(&["a", "b"]);
        assert_eq!(watch, Watch::Everything { instead_of });
        assert_eq!(subscription.watched(), []);
        assert_eq!(apply(&mut subscription, &["d"], &[], true), Watch::Same);
        let watch = apply(&mut subscription, &[], &["b"], false);
        let only = names(&["c", "d"]);
        assert_eq!(watch, Watch::Only { names: only });
    }

    #[test]
    fn repeated_subscriptions_have_no_effect() {
        let mut subscription = Subscription::default();
        apply(&mut subscription, &["a"], &[], false);
        let watch = apply(&mut subscription, &["a"], &["b"], false);
        let (added, removed) = (names(&[]), names(&[]));
        assert_eq!(watch, Watch::Names { added, removed });
    }

    #[test]
    fn a_stream_with_too_many_names_watches_everything_until_all_are_unsubscribed() {
        let many: Vec<_> = (0..=MAX_WATCHED).map(|n| n.to_string()).collect();
        let many: Vec<_> = many.iter().map(String::as_str).collect();
        let mut subscription = Subscription::default();
        let watch = apply(&mut subscription, &many, &[], false);
        let instead_of = Vec::new();
        assert_eq!(watch, Watch::Everything { instead_of });
        assert_eq!(
            apply(&mut subscription, &[], &many[1..], false),
            Watch::Same
        );
        let only = Watch::Only { names: Vec::new() };
        assert_eq!(apply(&mut subscription, &[], &many[..1], false), only);
        let watch = apply(&mut subscription, &["a"], &[], false);
        let (added, removed) = (names(&["a"]), names(&[]));
        assert_eq!(watch, Watch::Names { added, removed });
    }
}
