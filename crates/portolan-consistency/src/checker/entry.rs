//! The ways to run a check. They differ in what the caller knows about the published snapshot.

use std::sync::Arc;

use portolan_core::Snapshot;

use super::Checker;
use crate::domains::Baseline;
use crate::report::Listing;
use crate::{Checks, Report, new_gaps};

impl Checker {
    /// A checker for a caller that holds single hosts and chains instead of denying the snapshot. Its reports list each finding that
    /// denies, so that one round finds all pieces to hold.
    #[doc(hidden)]
    #[must_use]
    pub fn holding_pieces(checks: Arc<Checks>) -> Self {
        Self {
            holds_pieces: true,
            ..Self::new(checks)
        }
    }

    /// Checks a snapshot. The cost depends on the resources that changed since the previous check, and on their
    /// referrers. One check, at the latest the first after a small change of names or references, also indexes all references.
    pub fn check(&mut self, next: &Snapshot) -> Report {
        self.update(Baseline::None, next);
        self.report(None, next)
    }

    /// Like [`check`](Self::check), for a server that replaces `served` by `next`. A duplicate domain from VHDS is an error only if
    /// this change introduces it. Without `served`, each duplicate is a warning.
    #[doc(hidden)]
    pub fn check_change(&mut self, served: Option<&Snapshot>, next: &Snapshot) -> Report {
        let with_domains = served.filter(|served| !served.is_empty());
        self.update(
            with_domains.map_or(Baseline::Unknown, Baseline::Served),
            next,
        );
        self.report(served, next)
    }

    /// Like [`check_change`](Self::check_change), for a publish loop.
    #[doc(hidden)]
    pub fn check_publication(&mut self, published: Option<&Snapshot>, next: &Snapshot) -> Report {
        if self.holds_pieces {
            return self.check_change(published, next);
        }
        // The caller cannot hold the one host from VHDS that takes another's domain. A denial would also stop the changes of all
        // other hosts, which Envoy accepts.
        self.update(Baseline::Unknown, next);
        self.report(published, next)
    }

    fn report(&mut self, published: Option<&Snapshot>, next: &Snapshot) -> Report {
        let denials = match published {
            Some(published) if self.checks.denies_only_new_gaps() => {
                new_gaps::denials(&self.store, published, next, &self.checks)
            }
            _ => Vec::new(),
        };
        let listing = Listing {
            most_shown: self.checks.most_shown,
            has_all_denials: self.holds_pieces,
        };
        let mut report = self.store.report_with(&denials, listing, next);
        report.origin_of_checks = self.checks.origin;
        report.has_exceptions = self.checks.has_exceptions();
        report
    }
}
