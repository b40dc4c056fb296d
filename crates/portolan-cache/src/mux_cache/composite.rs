use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::{Coverage, ResourceSet, Snapshot, SnapshotBuilder, TypeUrl, Version};

use super::clashes::ClashSet;
use super::merged::{Merged, Unions};
use super::table::Table;

/// A snapshot that combines the parts. Streams that see the same values of the parts share it.
#[derive(Debug)]
pub(super) struct Composite {
    snapshot: Snapshot,
    merged: BTreeMap<TypeUrl, Arc<Merged>>,
    clashes: Box<[(TypeUrl, Arc<ClashSet>)]>,
}

/// The snapshot of each part for a stream. `None` if the part has none, or is not used by the stream.
pub(super) type Values = [Option<Snapshot>];

impl Composite {
    /// Combines `values`. `previous` is the stream's previous composite, or that of another stream. Unions and
    /// references are updated from it.
    pub(super) fn new(
        table: &Table,
        values: &Values,
        unions: &Unions,
        previous: Option<&Self>,
    ) -> Self {
        let mut builder = CompositeBuilder {
            snapshot: match previous {
                Some(previous) => Snapshot::builder_from(&previous.snapshot),
                None => Snapshot::builder(),
            },
            coverage: coverage(values, &table.others),
            merged: BTreeMap::new(),
        };
        let is_routed = |url: &TypeUrl| table.types.contains_key(url);
        let held = table
            .others
            .iter()
            .filter_map(|part| values[*part].as_ref());
        let held = held.flat_map(|value| value.sets().map(|(url, _)| url));
        let others: BTreeSet<_> = held.filter(|url| !is_routed(url)).collect();
        let others = others.into_iter().map(|url| (url, &table.others));
        for (url, parts) in table.types.iter().chain(others) {
            // If any part lacks the type, the snapshot omits it. Clients would otherwise delete the resources of that part.
            let sets = parts
                .iter()
                .map(|part| values[*part].as_ref()?.set(url).cloned());
            let Some(sets) = sets
                .collect::<Option<Vec<_>>>()
                .filter(|sets| !sets.is_empty())
            else {
                builder.leave_out(url);
                continue;
            };
            if let Some(label) = label(values, parts, url) {
                builder.snapshot.set_label(url.clone(), label);
            }
            match <[_; 1]>::try_from(sets) {
                Ok([set]) => builder.put(url, set),
                Err(sets) => {
                    let previous = previous.and_then(|previous| previous.merged.get(url));
                    builder.merge(url, unions.get(url, parts).merge(sets, previous));
                }
            }
        }
        builder.finish()
    }

    pub(super) fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// The clashes, by type.
    pub(super) fn clashes(&self) -> &[(TypeUrl, Arc<ClashSet>)] {
        &self.clashes
    }
}

/// The types that all of these parts contain. If a part has no snapshot, there are none.
fn coverage(values: &Values, parts: &[usize]) -> Coverage {
    let each = parts
        .iter()
        .map(|part| values[*part].as_ref().map(Snapshot::coverage));
    let Some(each) = each.collect::<Option<Vec<_>>>() else {
        return Coverage::only([]);
    };
    let all = each.into_iter().cloned().reduce(|a, b| a.intersection(&b));
    all.unwrap_or_else(|| Coverage::only([]))
}

/// The label of the type, if all of these parts have the same one.
fn label<'a>(values: &'a Values, parts: &[usize], url: &TypeUrl) -> Option<&'a Version> {
    let mut labels = parts.iter().map(|part| values[*part].as_ref()?.label(url));
    let first = labels.next()??;
    labels.all(|label| label == Some(first)).then_some(first)
}

struct CompositeBuilder {
    snapshot: SnapshotBuilder,
    coverage: Coverage,
    merged: BTreeMap<TypeUrl, Arc<Merged>>,
}

impl CompositeBuilder {
    fn leave_out(&mut self, url: &TypeUrl) {
        let coverage = std::mem::take(&mut self.coverage);
        self.coverage = coverage.without(url);
    }

    fn put(&mut self, url: &TypeUrl, set: ResourceSet) {
        let put = self.snapshot.put_set(url, set);
        put.expect("a part stores each set under the type of its resources");
    }

    fn merge(&mut self, url: &TypeUrl, merged: Arc<Merged>) {
        self.put(url, merged.set().clone());
        self.merged.insert(url.clone(), merged);
    }

    fn finish(mut self) -> Composite {
        self.snapshot.set_coverage(self.coverage);
        let clashes = self.merged.iter();
        let clashes = clashes.map(|(url, merged)| (url.clone(), Arc::clone(merged.clashes())));
        Composite {
            snapshot: self.snapshot.build(),
            clashes: clashes.collect(),
            merged: self.merged,
        }
    }
}
