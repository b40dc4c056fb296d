use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use portolan_core::TypeUrl;
use portolan_core::internal::lock;

use super::merged::Union;
use super::table::Parts;

/// The unions of a cache, by type and parts. There is one for each declared union. If several parts serve all other
/// types, there is also one for each type that they contain.
#[derive(Debug, Default)]
pub(super) struct Unions(Mutex<HashMap<(TypeUrl, Parts), Arc<Union>>>);

impl Unions {
    pub(super) fn get(&self, type_url: &TypeUrl, parts: &[usize]) -> Arc<Union> {
        let key = (type_url.clone(), Parts::from(parts));
        let mut unions = lock(&self.0);
        let union = unions
            .entry(key)
            .or_insert_with(|| Arc::new(Union::of(parts)));
        Arc::clone(union)
    }
}
