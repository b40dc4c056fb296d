//! Reads the names of requests.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Deref;
use core::str;

use bytes::Bytes;
use portolan_core::{Name, ResourceSet};

use super::fingerprint::Fingerprint;
use super::name_set::{FEW, NameSet};
use super::sort::sort_names;
use super::{Subscription, Wildcard};
use crate::Variant;

const WILDCARD: &str = "*";

/// How a request changed a [`Subscription`].
#[derive(Debug, Default)]
pub(crate) struct SubscriptionUpdate {
    /// Names that were not subscribed before.
    pub(crate) added: AddedNames,
    /// Names that are no longer subscribed.
    pub(crate) removed: Vec<Name>,
    /// Names that a delta request subscribed to, new or not (C-154). Can be empty for the first request.
    pub(crate) requested: Vec<Name>,
    /// Whether the client subscribed to `*`, perhaps again, or the legacy wildcard started.
    pub(crate) wildcard_requested: bool,
    /// Whether a wildcard started or ended.
    pub(crate) wildcard_changed: bool,
    /// Whether the legacy wildcard ended because the client subscribed to a name.
    pub(crate) legacy_dropped: bool,
}

/// Sorted names. Streams that start with all names of a set share the list, and an ACK needs none.
#[derive(Debug, Default)]
pub(crate) struct AddedNames(Option<Arc<[Name]>>);

impl AddedNames {
    fn new(names: Vec<Name>) -> Self {
        if names.is_empty() {
            return Self(None);
        }
        Self(Some(names.into()))
    }

    pub(crate) fn into_shared(self) -> Arc<[Name]> {
        self.0.unwrap_or_default()
    }
}

impl Deref for AddedNames {
    type Target = [Name];

    fn deref(&self) -> &[Name] {
        self.0.as_deref().unwrap_or_default()
    }
}

/// A field with a name that is not UTF-8.
#[derive(Debug)]
pub(crate) struct InvalidName(pub(crate) &'static str);

pub(crate) fn text<'a>(name: &'a [u8], field: &'static str) -> Result<&'a str, InvalidName> {
    str::from_utf8(name).map_err(|_| InvalidName(field))
}

/// The names of a delta request.
#[derive(Default)]
struct Listed {
    /// Sorted and unique, without `*`.
    names: Vec<Name>,
    star: bool,
}

impl Subscription {
    /// Reads the names of a first request if they are exactly those of `set`, like Envoy's names of endpoints. This copies no
    /// name. Returns `None` and has no effect in other cases.
    pub(crate) fn start_with_all(
        &mut self,
        names: &[Bytes],
        set: &ResourceSet,
    ) -> Option<SubscriptionUpdate> {
        if names.len() <= FEW || set.entry(WILDCARD).is_some() {
            return None;
        }
        let added = AddedNames(Some(set.names_if_exactly(names)?));
        self.names = NameSet::all_of(set, names.iter().map(Bytes::len).sum());
        if self.variant == Variant::Sotw {
            self.ever_named = true;
            self.fingerprint = Some(Fingerprint::of(names));
        }
        Some(SubscriptionUpdate {
            added,
            ..SubscriptionUpdate::default()
        })
    }

    /// Reads the names of a SotW request, which replace the subscription (C-051).
    pub(crate) fn apply_sotw(
        &mut self,
        names: &[Bytes],
        legacy_wildcard: bool,
    ) -> Result<SubscriptionUpdate, InvalidName> {
        let fingerprint = Fingerprint::of(names);
        if self.fingerprint == Some(fingerprint) {
            return Ok(SubscriptionUpdate::default());
        }
        self.revision = self.revision.wrapping_add(1);
        let mut texts = Vec::with_capacity(names.len());
        for name in names {
            texts.push(Name::canonical(text(name, "resource_names")?));
        }
        sort_names(&mut texts, |text| text.as_bytes());
        texts.dedup();
        let star = texts.binary_search_by(|text| (**text).cmp(WILDCARD));
        self.ever_named |= !names.is_empty();
        let mut change = self.set_wildcard(match star {
            Ok(at) => {
                texts.remove(at);
                Wildcard::Explicit
            }
            Err(_) if legacy_wildcard && !self.ever_named => Wildcard::Legacy,
            Err(_) => Wildcard::No,
        });
        change.wildcard_requested = change.wildcard_changed && self.is_wildcard();
        let (added, removed) = self.names.replace(&texts);
        change.added = AddedNames::new(added);
        change.removed = removed;
        self.fingerprint = Some(fingerprint);
        Ok(change)
    }

    /// Reads the names of a delta request. It unsubscribes after it subscribes (C-156).
    pub(crate) fn apply_delta(
        &mut self,
        subscribe: &[Bytes],
        unsubscribe: &[Bytes],
        may_begin_legacy: bool,
    ) -> Result<SubscriptionUpdate, InvalidName> {
        if subscribe.is_empty() && unsubscribe.is_empty() {
            let mut change = if may_begin_legacy {
                self.set_wildcard(Wildcard::Legacy)
            } else {
                SubscriptionUpdate::default()
            };
            change.wildcard_requested = may_begin_legacy;
            return Ok(change);
        }
        self.revision = self.revision.wrapping_add(1);
        let mut written = Vec::new();
        let requested = Listed::read(subscribe, |name, text| written.push((name.clone(), text)))?;
        let unsubscribed = Listed::read(unsubscribe, |_, _| {})?;
        let mut change = self.set_wildcard(match self.wildcard {
            _ if unsubscribed.star => Wildcard::No,
            _ if requested.star => Wildcard::Explicit,
            unchanged => unchanged,
        });
        change.wildcard_requested = requested.star && !unsubscribed.star;
        // In delta, only `*` itself ends the wildcard, so the client has not dropped it by accident.
        change.legacy_dropped = false;
        let mut added = self.names.insert_all(&requested.names);
        self.globs += added.iter().filter(|name| name.is_glob()).count();
        change.requested = requested.names;
        for (name, text) in written {
            self.spellings.note(&name, text);
        }
        // Both lists are sorted, so that a request of many names costs O(n log n).
        let is_unsubscribed = |name: &Name| unsubscribed.names.binary_search(name).is_ok();
        for name in &unsubscribed.names {
            if !self.names.remove(name) {
                continue;
            }
            self.globs -= usize::from(name.is_glob());
            self.spellings.forget(name);
            // A name that this request both adds and removes is no change.
            if added.binary_search(name).is_err() {
                change.removed.push(name.clone());
            }
        }
        added.retain(|name| !is_unsubscribed(name));
        change.added = AddedNames::new(added);
        change.requested.retain(|name| !is_unsubscribed(name));
        Ok(change)
    }

    /// The claimed names without a subscription by name. The member of a glob needs none, and must end with its glob. No resource
    /// is called `*`, so that claim starts no wildcard.
    pub(crate) fn unsubscribed_claims(
        &self,
        versions: &[(Bytes, Bytes)],
    ) -> Result<Vec<Bytes>, InvalidName> {
        let mut names = Vec::new();
        for (name, _version) in versions {
            let text = text(name, "initial_resource_versions")?;
            if text != WILDCARD && !self.names_name(&Name::from(text)) {
                names.push(name.clone());
            }
        }
        Ok(names)
    }

    /// Subscribes to claimed names, unless their request unsubscribes from them, and adds them to the `change` of that request.
    pub(crate) fn add_claims(
        &mut self,
        names: &[Bytes],
        unsubscribe: &[Bytes],
        change: &mut SubscriptionUpdate,
    ) -> Result<(), InvalidName> {
        let claimed = self.apply_delta(names, unsubscribe, false)?.added;
        self.has_claimed_names = true;
        let mut added = [&*change.added, &*claimed].concat();
        // The stable sort merges the two sorted runs.
        added.sort();
        change.added = AddedNames::new(added);
        Ok(())
    }

    fn set_wildcard(&mut self, wildcard: Wildcard) -> SubscriptionUpdate {
        let was = self.is_wildcard();
        let before = core::mem::replace(&mut self.wildcard, wildcard);
        let is = self.is_wildcard();
        SubscriptionUpdate {
            // A legacy wildcard that becomes an explicit one covers the same.
            wildcard_changed: was != is,
            legacy_dropped: before == Wildcard::Legacy && !is,
            ..SubscriptionUpdate::default()
        }
    }
}

impl Listed {
    /// Calls `note` with each name that has more than one spelling.
    fn read<'a>(
        names: &'a [Bytes],
        mut note: impl FnMut(&Name, &'a str),
    ) -> Result<Self, InvalidName> {
        let mut listed = Self {
            names: Vec::with_capacity(names.len()),
            star: false,
        };
        for name in names {
            let text = text(name, "resource_names")?;
            if text == WILDCARD {
                listed.star = true;
                continue;
            }
            let name = Name::from(text);
            if name.is_url() {
                note(&name, text);
            }
            listed.names.push(name);
        }
        sort_names(&mut listed.names, |name| name.as_bytes());
        listed.names.dedup();
        Ok(listed)
    }
}
