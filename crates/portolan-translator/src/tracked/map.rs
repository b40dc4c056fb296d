//! A hash map with a fast hasher.

pub(super) type Map<K, V> = std::collections::HashMap<K, V, foldhash::fast::RandomState>;
