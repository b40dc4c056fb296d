use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Connections or streams before their admission. At a limit, a new one replaces the oldest one of the address that has the
/// most. So a client that opens many of them replaces only its own.
#[derive(Debug)]
pub(crate) struct EvictionOrder<T> {
    by_address: BTreeMap<Option<IpAddr>, BTreeMap<u64, T>>,
    /// For each address, the number of its entries and the oldest one.
    ranking: BTreeSet<(usize, Reverse<u64>, Option<IpAddr>)>,
    len: usize,
}

impl<T> EvictionOrder<T> {
    /// Adds an entry. Later ones have higher ids.
    pub(crate) fn insert(&mut self, address: Option<IpAddr>, id: u64, value: T) {
        self.change(address, |entries| entries.insert(id, value));
    }

    pub(crate) fn remove(&mut self, address: Option<IpAddr>, id: u64) -> Option<T> {
        self.change(address, |entries| entries.remove(&id))
    }

    /// Removes the entry that a new one replaces, if it meets the condition.
    pub(crate) fn evict_if(&mut self, condition: impl FnOnce(&T) -> bool) -> Option<T> {
        let &(_, Reverse(id), address) = self.ranking.last()?;
        if condition(self.by_address.get(&address)?.get(&id)?) {
            self.remove(address, id)
        } else {
            None
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    fn change<R>(
        &mut self,
        address: Option<IpAddr>,
        change: impl FnOnce(&mut BTreeMap<u64, T>) -> R,
    ) -> R {
        let rank = |entries: &BTreeMap<u64, T>| {
            Some((entries.len(), Reverse(*entries.keys().next()?), address))
        };
        let mut entries = self.by_address.remove(&address).unwrap_or_default();
        if let Some(rank) = rank(&entries) {
            self.ranking.remove(&rank);
            self.len -= entries.len();
        }
        let result = change(&mut entries);
        if let Some(rank) = rank(&entries) {
            self.ranking.insert(rank);
            self.len += entries.len();
            self.by_address.insert(address, entries);
        }
        result
    }
}

impl<T> Default for EvictionOrder<T> {
    fn default() -> Self {
        Self {
            by_address: BTreeMap::new(),
            ranking: BTreeSet::new(),
            len: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_with_the_most_entries_loses_its_oldest() {
        let mut all = EvictionOrder::default();
        for (id, host) in (0..).zip([1, 2, 2, 2]) {
            all.insert(Some([10, 0, 0, host].into()), id, id);
        }
        assert_eq!((all.evict_if(|_| false), all.len()), (None, 4));
        let order: Vec<_> = std::iter::from_fn(|| all.evict_if(|_| true)).collect();
        assert_eq!(order, [1, 2, 0, 3]);
        assert_eq!((all.len(), all.by_address.len()), (0, 0));
    }
}
