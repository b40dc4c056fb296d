//! Decides whether the connections that reach some filter chains pass the same filters as before a change of their listener.
//!
//! Say the chain `admin` requires a client certificate for `admin.example`, and the chain `all` gets the other names. Both use one
//! route configuration. Deleting `admin` leaves `all` unchanged, but sends it connections that used to pass other rules.
//!
//! Connections that did not reach these routes before are harmless if their clients could already reach the same filters under another
//! server name, which a client chooses freely. The chain for a further certificate therefore changes nothing.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::{ROUTE, SCOPED_ROUTE};

use super::settings::{ChainRules, Requirements};
use crate::pieces::match_keys::{Bucket, DEFAULT_DETAIL, Destination, requests};
use crate::pieces::paths::Stop;
use crate::pieces::{NEW, OLD, Piece, Pieces};
use crate::references::schema::CHAIN_MATCHER;

/// The detail of a chain that has no matchers besides its destination and its server names.
const NO_MATCHERS: &[u8] = b"";

/// The connections of one listener, before and after a change.
pub(super) struct Connections {
    /// The sets of connections that can select the same chains.
    all: Vec<CandidateChains>,
    /// The positions in `all` with other chains than before, or with a changed one.
    changed: Vec<usize>,
    /// The destinations that only the old version has. Their connections go to the chains of another one.
    removed: Vec<Destination>,
    /// The chains of each version, which are read on demand. `None` if a chain is malformed, or if several have its name.
    chains: [BTreeMap<Piece, OnceCell<Option<Chain>>>; 2],
}

/// The chains among which Envoy chooses for one destination and one server name.
struct CandidateChains {
    destination: Destination,
    old: Bucket,
    new: Bucket,
}

struct Chain {
    rules: ChainRules,
    /// Empty for inline routes.
    routes: BTreeSet<Piece>,
}

impl Connections {
    /// `None` if the connections cannot be followed.
    pub(super) fn of(change: &Pieces<'_>, listener: &Piece) -> Option<Self> {
        let versions = change.divided(listener);
        let mut connections = Self {
            all: Vec::new(),
            changed: Vec::new(),
            removed: Vec::new(),
            chains: [OLD, NEW].map(|side| {
                let names = versions[side].members.keys();
                let unread = |name| (listener.with_member(name), OnceCell::new());
                names.map(unread).collect()
            }),
        };
        if change.has_rest_field(listener, CHAIN_MATCHER.1) {
            connections.select_by_name()?;
        } else {
            connections.select_by_match(change, listener)?;
        }
        for (position, selection) in connections.all.iter().enumerate() {
            let mut chains = selection.new.values().flatten();
            if selection.old != selection.new || chains.any(|chain| change.is_changed(chain)) {
                connections.changed.push(position);
            }
        }
        Some(connections)
    }

    /// `None` if the change can admit a client through one of these chains of the new version, whatever its host requires.
    pub(super) fn compare(
        &self,
        change: &Pieces<'_>,
        chains: &BTreeSet<Piece>,
    ) -> Option<Requirements> {
        if !self.removed.is_empty() {
            let mut match_keys = chains
                .iter()
                .flat_map(|chain| change.match_keys_of(NEW, chain));
            if match_keys.any(|match_key| self.may_follow_removed(&match_key.destination)) {
                return None;
            }
        }
        let mut requirements = Requirements::new();
        for position in &self.changed {
            let selection = &self.all[*position];
            for (detail, owners) in &selection.new {
                for owner in owners.iter().filter(|owner| chains.contains(owner)) {
                    let chain = self.chain(change, NEW, owner)?;
                    requirements.append(&mut self.compare_way(change, selection, detail, chain)?);
                }
            }
        }
        Some(requirements)
    }

    /// A matcher selects chains by their names. The caller compares the matcher itself, with the listener's other fields.
    fn select_by_name(&mut self) -> Option<()> {
        // The connections of a missing chain go to the default one.
        if !self.chains[OLD].keys().eq(self.chains[NEW].keys()) {
            return None;
        }
        for chain in self.chains[NEW].keys() {
            let only = Bucket::from([(NO_MATCHERS.to_vec(), BTreeSet::from([chain.clone()]))]);
            self.all.push(CandidateChains {
                destination: Destination::default(),
                old: only.clone(),
                new: only,
            });
        }
        Some(())
    }

    fn select_by_match(&mut self, change: &Pieces<'_>, listener: &Piece) -> Option<()> {
        // Placeholders take connections too.
        let sides = [OLD, NEW].map(|side| change.claims_if(side, listener, |_| true));
        for (destination, names) in requests(&sides)? {
            if !sides[NEW].has_destination(destination) {
                self.removed.push(destination.clone());
                continue;
            }
            // The connections of an added destination come from unknown chains.
            let is_added = !sides[OLD].has_destination(destination);
            for name in names {
                let mut old = Bucket::new();
                if !is_added {
                    old = sides[OLD].select(destination, &name).bucket;
                }
                self.all.push(CandidateChains {
                    destination: destination.clone(),
                    old,
                    new: sides[NEW].select(destination, &name).bucket,
                });
            }
        }
        Some(())
    }

    /// Whether this destination can get the connections of a removed one. A destination with a port only gets those of its port.
    fn may_follow_removed(&self, destination: &Destination) -> bool {
        let mut removed = self.removed.iter();
        removed.any(|removed| destination.port.is_empty() || destination.port == removed.port)
    }

    /// Compares a new chain with the old ones of the connections that reach it through `detail`.
    fn compare_way(
        &self,
        change: &Pieces<'_>,
        selection: &CandidateChains,
        detail: &[u8],
        chain: &Chain,
    ) -> Option<Requirements> {
        let CandidateChains { old, new, .. } = selection;
        // A further alternative only takes connections away from the others, except from the default chain.
        let keeps_alternatives = old.keys().all(|detail| new.contains_key(detail));
        let gains_none = keeps_alternatives && (detail != DEFAULT_DETAIL || old.len() == new.len());
        let (former_chains, had_all_connections) = match old.get(detail) {
            Some(owners) if gains_none => (Vec::from_iter(owners), true),
            _ => {
                let had_all = old.contains_key(NO_MATCHERS) || old.contains_key(DEFAULT_DETAIL);
                (Vec::from_iter(old.values().flatten()), had_all)
            }
        };

        let mut requirements = Requirements::new();
        let mut has_new_connections = !had_all_connections;
        for former in former_chains {
            let former = self.chain(change, OLD, former)?;
            if chain.routes.is_empty() || !chain.routes.is_disjoint(&former.routes) {
                requirements.append(&mut former.rules.compare(&chain.rules)?);
            } else {
                has_new_connections = true;
            }
        }
        if has_new_connections {
            requirements.append(&mut self.under_another_name(change, selection, detail, chain)?);
        }
        Some(requirements)
    }

    /// `None` unless the old version gave these clients the filters of `chain` for some server name.
    fn under_another_name(
        &self,
        change: &Pieces<'_>,
        selection: &CandidateChains,
        detail: &[u8],
        chain: &Chain,
    ) -> Option<Requirements> {
        self.all.iter().find_map(|other| {
            let has_same_clients = other.destination == selection.destination
                && other.old.keys().eq(selection.new.keys());
            if !has_same_clients {
                return None;
            }
            let former = self.chain(change, OLD, other.old.get(detail)?.first()?)?;
            former.rules.compare(&chain.rules)
        })
    }

    fn chain(&self, change: &Pieces<'_>, side: usize, piece: &Piece) -> Option<&Chain> {
        let read = || {
            let references = change.references_of(side, &Stop::Piece(piece.clone()));
            let mut routes = BTreeSet::from_iter(references.iter().map(Piece::target_of));
            routes.retain(|target| target.type_url == ROUTE || target.type_url == SCOPED_ROUTE);
            let rules = change.chain_rules(side, piece)?;
            Some(Chain { rules, routes })
        };
        self.chains[side].get(piece)?.get_or_init(read).as_ref()
    }
}
