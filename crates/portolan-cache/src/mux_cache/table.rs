use std::collections::BTreeMap;

use portolan_core::TypeUrl;

/// The parts that serve a type, in order of precedence. Empty if the type is not served.
pub(super) type Parts = Box<[usize]>;

/// The parts that serve each type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Table {
    pub(super) types: BTreeMap<TypeUrl, Parts>,
    /// The parts for all other types.
    pub(super) others: Parts,
}
