use std::collections::BTreeSet;
use std::fmt::{self, Write};
use std::ops::Deref;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A set of hashes, which is stored as one text with 16 hexadecimal digits for each. Clones are cheap.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Ids(Arc<BTreeSet<u64>>);

impl Ids {
    pub(super) fn extend(&mut self, ids: impl IntoIterator<Item = u64>) {
        Arc::make_mut(&mut self.0).extend(ids);
    }
}

impl Deref for Ids {
    type Target = BTreeSet<u64>;

    fn deref(&self) -> &BTreeSet<u64> {
        &self.0
    }
}

impl FromIterator<u64> for Ids {
    fn from_iter<I: IntoIterator<Item = u64>>(ids: I) -> Self {
        Self(Arc::new(ids.into_iter().collect()))
    }
}

impl From<Ids> for String {
    fn from(ids: Ids) -> Self {
        let mut text = Self::with_capacity(16 * ids.len());
        for id in ids.iter() {
            // Writing to a string cannot fail.
            let _ = write!(text, "{id:016x}");
        }
        text
    }
}

impl TryFrom<String> for Ids {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        const DAMAGED: &str = "a list of ids is damaged";
        let mut ids = BTreeSet::new();
        for start in (0..text.len()).step_by(16) {
            let digits = text.get(start..start + 16).ok_or(DAMAGED)?;
            ids.insert(u64::from_str_radix(digits, 16).or(Err(DAMAGED))?);
        }
        Ok(Self(Arc::new(ids)))
    }
}

impl fmt::Debug for Ids {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ids", self.len())
    }
}
