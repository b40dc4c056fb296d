//! Tracks the resources that a client was sent. In this module, the parameter `now` is the current subscription.

mod exception;
mod exceptions;

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use portolan_core::{Diff, Name, Resource, ResourceSet, Version};

use self::exception::{Exception, is_not_found};
use self::exceptions::{Exceptions, Stored};
use crate::subscription::Subscription;

/// Up to this number, copying the claims is cheap, and not worth loading the publication before the turn.
pub(crate) const FEW_CLAIMS: usize = 32;

/// Resources by name, as far as their bodies are known.
pub(crate) type Contents = BTreeMap<Name, Option<Resource>>;

/// The resources of one type that the client was sent, whether it ACKed them or not.
///
/// This is a set of which the client was sent everything that it subscribes to, with exceptions for single names. It is
/// meaningless for names without a subscription: a name that the client subscribes to gets a reply in any case.
#[derive(Debug, Default)]
pub(crate) struct Delivered {
    base: Option<ResourceSet>,
    exceptions: Exceptions,
    /// Whether an exception may have other identifiers than its name.
    has_identifiers: bool,
    /// Total length of the names and versions from `initial_resource_versions`. They count towards the client's limit. Removing a claim
    /// does not lower the sum, so `claims_anything` holds until `replace`, `update` or `retain` starts it anew.
    claimed_bytes: usize,
}

/// The state of one name.
enum Entry<'a> {
    Exception(Cow<'a, Exception>),
    Base(&'a Resource),
    Unknown,
}

impl Delivered {
    /// The resources of a client that reconnects with `initial_resource_versions`.
    pub(crate) fn claimed(versions: impl Iterator<Item = (Name, Version)>) -> Self {
        let mut claimed_bytes = 0;
        let claims = versions.inspect(|(name, version)| {
            claimed_bytes += name.len() + version.as_str().len();
        });
        Self {
            exceptions: Exceptions::of_claims(claims),
            claimed_bytes,
            ..Self::default()
        }
    }

    /// A faster [`claimed`](Self::claimed) for the usual client, which has most of the `published` resources. Returns `None` for
    /// other clients, and for invalid claims.
    pub(crate) fn claimed_beside(
        versions: &[(Bytes, Bytes)],
        published: &ResourceSet,
    ) -> Option<Self> {
        // The comparison costs O(published), which a short request must not cause.
        let may_have_most = versions.len() >= published.entries_len() / 2;
        if versions.len() <= FEW_CLAIMS || !may_have_most {
            return None;
        }
        let lengths = versions
            .iter()
            .map(|(name, version)| name.len() + version.len());
        Some(Self {
            exceptions: Exceptions::of_claims_beside(versions, published)?,
            claimed_bytes: lengths.sum(),
            ..Self::default()
        })
    }

    fn get(&self, name: &Name) -> Entry<'_> {
        if let Some(stored) = self.exceptions.get(name) {
            return Entry::Exception(stored.exception());
        }
        match self.base().and_then(|base| base.entry(name)) {
            Some(entry) => Entry::Base(entry),
            None => Entry::Unknown,
        }
    }

    /// Compares a client without a base with its subscribed resources in `set`. Returns the sorted names that may differ,
    /// with their claimed versions.
    pub(crate) fn unlike<'a>(
        &'a self,
        set: &'a ResourceSet,
        now: &'a Subscription,
    ) -> Vec<(&'a Name, Option<&'a Version>)> {
        if now.covers_all(set)
            && let Some(unlike) = self.exceptions.differences_from(set)
        {
            return unlike;
        }
        self.unlike_by_merging(set, now)
    }

    /// One pass over both lists is far cheaper than a lookup for each name.
    fn unlike_by_merging<'a>(
        &'a self,
        set: &'a ResourceSet,
        now: &'a Subscription,
    ) -> Vec<(&'a Name, Option<&'a Version>)> {
        let mut subscribed = now.resources(set).into_iter().peekable();
        let mut unlike = Vec::new();
        for (name, stored) in self.exceptions.iter() {
            while let Some(unclaimed) = subscribed.next_if(|r| r.name() < name) {
                unlike.push((unclaimed.name(), None));
            }
            let claim = stored.claim();
            let published = subscribed.next_if(|r| r.name() == name);
            if published.is_none_or(|published| claim != Some(published.version())) {
                unlike.push((name, claim));
            }
        }
        unlike.extend(subscribed.map(|unclaimed| (unclaimed.name(), None)));
        unlike
    }

    /// Total length of the claimed names and versions.
    pub(crate) fn claimed_bytes(&self) -> usize {
        self.claimed_bytes
    }

    /// The claimed names that no response has mentioned yet.
    pub(crate) fn claimed_names(&self) -> impl Iterator<Item = &Name> {
        let exceptions = self.exceptions.iter();
        exceptions.filter_map(|(name, stored)| stored.claim().and(Some(name)))
    }

    pub(crate) fn claims_anything(&self) -> bool {
        self.claimed_bytes > 0
    }

    /// Whether the client claimed the name, and no response has mentioned it yet.
    pub(crate) fn claims(&self, name: &Name) -> bool {
        self.exceptions.get(name).and_then(Stored::claim).is_some()
    }

    /// A client without a base may have some version of a resource, although it did not name it.
    pub(crate) fn assume_claim(&mut self, name: &Name) {
        if !self.claims(name) {
            self.except(name.clone(), Exception::Claimed("".into()));
        }
    }

    /// The client unsubscribed from a name that it claimed.
    pub(crate) fn forget_claim(&mut self, name: &Name) {
        if self.claims(name) {
            self.exceptions.remove(name);
        }
    }

    /// Whether the client was sent nothing, not even an error.
    pub(crate) fn is_empty(&self) -> bool {
        let base = self.base();
        base.is_none_or(|base| base.entries_len() == 0) && self.exceptions.is_empty()
    }

    /// The set of which the client was sent everything that it subscribed to.
    pub(crate) fn base(&self) -> Option<&ResourceSet> {
        self.base.as_ref()
    }

    /// The names whose state differs from the base.
    pub(crate) fn exceptions(&self) -> impl Iterator<Item = &Name> {
        self.exceptions.iter().map(|(name, _)| name)
    }

    /// Whether the client was sent exactly `set`.
    pub(crate) fn is_at(&self, set: &ResourceSet) -> bool {
        self.exceptions.is_empty() && self.base().is_some_and(|b| b.id() == set.id())
    }

    /// The difference from the base to `set`, which all streams with that base share.
    pub(crate) fn diff_to(&self, set: &ResourceSet) -> Arc<Diff> {
        match self.base() {
            Some(base) => set.diff_from(base),
            None => set.diff_from(&ResourceSet::empty()),
        }
    }

    /// The client was sent everything of `set` that it subscribes to, and deleted all else.
    pub(crate) fn replace(&mut self, set: &ResourceSet) {
        *self = Self {
            base: Some(set.clone()),
            ..Self::default()
        };
    }

    /// The client was sent everything of `set` that it subscribes to. It keeps resources that are pending in `set`, and
    /// `kept_claims`.
    pub(crate) fn update(&mut self, set: &ResourceSet, kept_claims: &[Name]) {
        let kept = set.pending().chain(kept_claims).filter_map(|name| {
            let exception = match self.get(name) {
                Entry::Exception(exception) => exception.into_owned(),
                Entry::Base(resource) => Exception::sent(resource),
                _ => return None,
            };
            Some((name.clone(), exception))
        });
        let kept: Vec<_> = kept.collect();
        self.replace(set);
        for (name, exception) in kept {
            self.except(name, exception);
        }
    }

    /// The client was sent a resource.
    pub(crate) fn insert(&mut self, resource: &Resource) {
        self.except(resource.name().clone(), Exception::sent(resource));
    }

    /// The client was sent the removal of a resource.
    pub(crate) fn remove(&mut self, name: &Name) {
        self.exceptions.remove(name);
        if matches!(self.get(name), Entry::Base(_)) {
            self.exceptions.insert(name.clone(), Exception::Nothing);
        }
    }

    fn except(&mut self, name: Name, exception: Exception) {
        match &exception {
            Exception::Claimed(version) => {
                self.claimed_bytes += name.len() + version.as_str().len();
            }
            Exception::SentWithIdentifiers(_) => self.has_identifiers = true,
            Exception::Sent(_)
            | Exception::Failed(_)
            | Exception::NotFound(_)
            | Exception::Nothing => {}
        }
        self.exceptions.insert(name, exception);
    }

    /// The client subscribed to `added`. It has their resources only if an earlier subscription covered these too.
    pub(crate) fn subscribe(&mut self, added: &[Name], had_wildcard: bool, now: &Subscription) {
        if added.is_empty() || self.is_empty() {
            return;
        }
        let before = EarlierSubscription {
            had_wildcard,
            now,
            added,
        };
        let mut new = self.new_by_name(&before);
        if self.may_match_identifiers(now) {
            new.extend(self.new_by_identifier(&before));
        }
        new.iter().for_each(|name| self.remove(name));
    }

    /// The added names whose resources were not subscribed before.
    fn new_by_name(&self, before: &EarlierSubscription<'_>) -> Vec<Name> {
        let is_new = |name: &&Name| match self.get(name) {
            Entry::Base(resource) => !before.covers(resource),
            Entry::Exception(exception) => !before.covers_exception(name, &exception),
            _ => false,
        };
        before.added.iter().filter(is_new).cloned().collect()
    }

    /// The names of resources that match an added alias or glob and were not subscribed before.
    fn new_by_identifier(&self, before: &EarlierSubscription<'_>) -> Vec<Name> {
        let based = self
            .resolve(before.now, before.added.iter())
            .filter(|resource| !before.covers(resource));
        let exceptions = self.exceptions.iter();
        let exceptions = exceptions.filter(|(name, stored)| {
            let exception = stored.exception();
            let is_added = |name: &str| before.is_added(name);
            exception.matches(name, before.now, is_added)
                && !before.covers_exception(name, &exception)
        });
        let based = based.map(Resource::name);
        let names = based.chain(exceptions.map(|(name, _)| name));
        names.cloned().collect()
    }

    /// A wildcard started or ended: the client only has the resources of `names`, which are sorted.
    pub(crate) fn retain(&mut self, names: &[&Name], now: &Subscription) {
        let is_kept = |name: &str| names.binary_search_by(|n| n.as_str().cmp(name)).is_ok();
        let based = self.resolve(now, names.iter().copied());
        let based = based.map(|resource| (resource.name().clone(), Exception::sent(resource)));
        let exceptions = self.exceptions.iter();
        let exceptions =
            exceptions.filter(|(name, stored)| stored.exception().matches(name, now, is_kept));
        let exceptions =
            exceptions.map(|(name, stored)| (name.clone(), stored.exception().into_owned()));
        let kept: Vec<_> = based.chain(exceptions).collect();
        *self = Self::default();
        for (name, exception) in kept {
            self.except(name, exception);
        }
    }

    /// The resources of the base that match one of the names and have no exception.
    fn resolve<'a>(
        &'a self,
        now: &'a Subscription,
        names: impl Iterator<Item = &'a Name>,
    ) -> impl Iterator<Item = &'a Resource> {
        let base = self.base();
        let exceptions = &self.exceptions;
        let named = names.flat_map(move |name| {
            base.into_iter()
                .flat_map(move |base| now.resolve(base, name))
        });
        named.filter(|resource| !exceptions.contains(resource.name()))
    }

    /// Whether a resource of the client may match the subscription by another identifier than its name.
    pub(crate) fn may_match_identifiers(&self, now: &Subscription) -> bool {
        self.has_identifiers || now.matches_identifiers_of(self.base())
    }

    /// Whether the resource with this name may have other identifiers.
    pub(crate) fn may_have_identifiers(&self, name: &Name, now: &Subscription) -> bool {
        let mut based = self.resolve(now, [name].into_iter());
        // The client may have subscribed to a claimed resource by any identifier.
        self.has_identifiers
            || self.claims_anything()
            || based.any(|resource| resource.other_identifiers().next().is_some())
    }

    /// The resources that the client has. `sets` contain the bodies of those that were sent alone.
    pub(crate) fn contents(&self, now: &Subscription, sets: &[&ResourceSet]) -> Contents {
        let mut contents = Contents::new();
        let mut add = |resource: &Resource| {
            if resource.is_resource() && !self.exceptions.contains(resource.name()) {
                contents.insert(resource.name().clone(), Some(resource.clone()));
            }
        };
        match (self.base(), now.is_wildcard()) {
            (Some(base), true) => base.iter().filter(|r| now.covers(r)).for_each(&mut add),
            (Some(_), false) => self.resolve(now, now.names().iter()).for_each(&mut add),
            (None, _) => {}
        }
        for (name, stored) in self.exceptions.iter() {
            if self.holds_name(name, now) {
                let mut versions = sets.iter().filter_map(|set| set.get(name));
                let sent = versions.find(|resource| stored.exception().is(resource));
                contents.insert(name.clone(), sent.cloned());
            }
        }
        contents
    }

    /// The version that the client was sent, if no single name was sent since.
    pub(crate) fn newest_version(&self, name: &Name) -> Option<&Version> {
        match self.get(name) {
            Entry::Base(base) => Some(base.version()),
            _ => None,
        }
    }

    /// Whether the last entry that the client was sent for the name is an error.
    pub(crate) fn holds_error(&self, name: &Name) -> bool {
        match self.get(name) {
            Entry::Exception(exception) => {
                matches!(*exception, Exception::Failed(_) | Exception::NotFound(_))
            }
            Entry::Base(base) => base.failure().is_some(),
            Entry::Unknown => false,
        }
    }

    /// Whether the client has this version of the resource.
    pub(crate) fn holds(&self, resource: &Resource, subscription: &Subscription) -> bool {
        match self.get(resource.name()) {
            Entry::Exception(exception) => exception.is(resource),
            Entry::Base(base) => base.same_content(resource) && subscription.covers(base),
            _ => false,
        }
    }

    /// Whether the client is subscribed to the name and has any version of its resource, or an error other than that it does
    /// not exist.
    pub(crate) fn holds_name(&self, name: &Name, subscription: &Subscription) -> bool {
        match self.get(name) {
            Entry::Exception(exception)
                if matches!(*exception, Exception::Nothing | Exception::NotFound(_)) =>
            {
                false
            }
            Entry::Exception(exception) => {
                let is_named = |name: &str| subscription.names().contains(name);
                subscription.covers_name(name) || exception.matches(name, subscription, is_named)
            }
            Entry::Base(base) => subscription.covers(base) && !is_not_found(base),
            _ => false,
        }
    }
}

/// The client's subscription before it added some names.
struct EarlierSubscription<'a> {
    had_wildcard: bool,
    now: &'a Subscription,
    /// Sorted.
    added: &'a [Name],
}

impl EarlierSubscription<'_> {
    fn is_added(&self, name: &str) -> bool {
        self.added
            .binary_search_by(|n| n.as_str().cmp(name))
            .is_ok()
    }

    fn contains(&self, name: &str) -> bool {
        self.now.names().contains(name) && !self.is_added(name)
    }

    fn covers(&self, resource: &Resource) -> bool {
        (self.had_wildcard && !resource.on_demand())
            || self.now.names_any(resource, |name| self.contains(name))
    }

    fn covers_exception(&self, name: &Name, exception: &Exception) -> bool {
        self.had_wildcard || exception.matches(name, self.now, |name| self.contains(name))
    }
}

#[cfg(test)]
mod tests;
