//! Collects the facts by which one plan decides which units and hosts wait.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::OnceCell;

use portolan_analysis::pieces::Pieces;
use portolan_core::{Name, Snapshot};

use super::backends::ReplacedBackends;
use super::baseline::Baseline;
use super::changes::{ChangedTypes, TypeChange};
use super::context::Context;
use super::inputs::mark_changed_inputs;
use super::new_clusters::{HostsByResource, NewClusters};
use super::preconditions::Preconditions;
use super::units::{Obstacle, Unit, divide};

/// A change of which at least one part may have to wait.
pub(super) struct Candidates<'a> {
    pub(super) new_clusters: NewClusters,
    /// The publication without the changes.
    pub(super) old: &'a Snapshot,
    pub(super) moving_hosts: Arc<HostsByResource>,
    pub(super) replaced: ReplacedBackends,
    baseline: &'a Baseline,
    since_baseline: OnceCell<Arc<HostsByResource>>,
}

/// The comparison of the last permitted snapshot with the publication.
pub(super) struct Comparison<'a, 'p> {
    pub(super) changes: &'a ChangedTypes<'a>,
    /// Endpoints on another stream follow the publications too.
    pub(super) endpoints: Option<&'a TypeChange<'a>>,
    pub(super) pieces: &'a Pieces<'p>,
    pub(super) permitted: Option<&'a Snapshot>,
    /// The assignments that got a new user during the current waits.
    pub(super) reused: &'a BTreeSet<Name>,
}

impl<'a> Candidates<'a> {
    pub(super) fn new(
        old: &'a Snapshot,
        baseline: &'a Baseline,
        new_clusters: NewClusters,
        moving_hosts: Arc<HostsByResource>,
    ) -> Self {
        Self {
            new_clusters,
            old,
            moving_hosts,
            replaced: ReplacedBackends::default(),
            baseline,
            since_baseline: OnceCell::new(),
        }
    }

    /// Divides the changes into units, and marks those that must not wait or may only wait briefly. An `obstacle` applies to all.
    pub(super) fn find_units(
        &mut self,
        cx: &Context<'_>,
        comparison: &Comparison<'_, '_>,
        obstacle: Option<Obstacle>,
    ) -> Vec<Unit> {
        let ChangedTypes {
            clusters,
            referrers,
        } = comparison.changes;
        let mut units = divide(cx, comparison.pieces, referrers);
        if let Some(obstacle) = obstacle {
            for unit in &mut units {
                unit.end_all_waits(obstacle.clone());
            }
            return units;
        }
        // `mark_changed_inputs` reads `is_pure_move`. Apart from that, the order of the marks only decides which reason is reported.
        self.new_clusters.mark_pure_moves(cx, referrers, &mut units);
        let preconditions = Preconditions {
            cx,
            changes: referrers,
            old: self.old,
        };
        preconditions.mark(&mut units);
        self.baseline.mark(cx, comparison.permitted, &mut units);
        self.replaced = ReplacedBackends::find(
            cx,
            clusters,
            &clusters.from,
            comparison.endpoints,
            comparison.reused,
        );
        self.replaced.mark(cx, comparison.pieces, &mut units);
        if let Some(permitted) = comparison.permitted {
            mark_changed_inputs(cx, permitted, comparison.endpoints, &mut units);
        }
        units
    }

    /// The hosts that could wait if the transition started from the last snapshot that the client has ACKed completely.
    pub(super) fn moving_hosts_since_baseline(&self, cx: &Context<'_>) -> &HostsByResource {
        self.since_baseline.get_or_init(|| {
            let Some(acked) = self.baseline.earlier_referrers(cx, self.old) else {
                return Arc::default();
            };
            Pieces::shared(&acked, cx.target, &cx.config.shared_references()).moving_hosts()
        })
    }
}
