//! The NACKs of a stream, for a source that reports only responses and settlements, and passes no [record](super::records) on.
//!
//! Say a stream has settled on publication 4, and then NACKs routes of 6. That concerns each part whose value in a route configuration
//! has changed in 5 or 6. If the message lists resources, it concerns only the parts in these.

use portolan_core::internal::nack_text::NackText;
use portolan_core::{Generation, Settlement, TypeUrl};

use super::subject::{Concern, Place, Subject};
use crate::delivery_tracker::wait::outcome::Rejection;
use crate::tracked::Types;

/// The number of different NACKs that are kept for a stream.
const MAX_KEPT: usize = 16;

/// The NACKs of a stream since it last settled without a rejected resource.
#[derive(Debug, Default)]
pub(crate) struct Nacks {
    /// Oldest first.
    kept: Vec<Nack>,
    acked_types: Types,
}

impl Nacks {
    /// Adds the NACK of a response of publication `generation`. `settled` is the last publication that the stream has settled on.
    pub(crate) fn nacked(
        &mut self,
        rejection: Rejection,
        generation: Generation,
        settled: Option<Generation>,
    ) {
        let acked = self.last_acked(rejection.type_url(), generation, settled);
        // A client repeats its NACK for each response that still has the invalid resource.
        self.kept.retain(|nack| nack.rejection != rejection);
        if self.kept.len() == MAX_KEPT {
            self.kept.remove(0);
        }
        self.kept.push(Nack {
            rejection,
            generation,
            acked,
            is_followed_by_ack: false,
            is_settled: false,
        });
    }

    /// The last publication before `nacked` of which the client has ACKed the whole type.
    fn last_acked(
        &self,
        url: &TypeUrl,
        nacked: Generation,
        settled: Option<Generation>,
    ) -> Option<Generation> {
        for earlier in &self.kept {
            if earlier.rejection.type_url() == url {
                // The stream has rejected a resource in each settlement since that NACK.
                return earlier.acked;
            }
        }
        // A client that has just started settles before it has requested all types.
        let had_type = settled < Some(nacked) && self.acked_types.contains(url);
        if had_type { settled } else { None }
    }

    pub(crate) fn acked(&mut self, type_url: &TypeUrl) {
        self.acked_types = self.acked_types | Types::of(type_url);
        for nack in &mut self.kept {
            if nack.rejection.type_url() == type_url {
                nack.is_followed_by_ack = true;
            }
        }
    }

    pub(crate) fn settled(&mut self, settlement: Settlement) {
        if !settlement.is_rejecting() {
            self.clear();
            return;
        }
        for nack in &mut self.kept {
            if nack.is_settled {
                continue;
            }
            nack.is_settled = true;
            // In a rollout, a node gets a change before the publication with it exists. So its NACK belongs to its next
            // settlement, unless it has ACKed another version in between.
            if !nack.is_followed_by_ack {
                nack.generation = nack.generation.max(settlement.generation());
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    /// The client rejects no resource.
    pub(crate) fn clear(&mut self) {
        self.kept = Vec::new();
    }

    /// The types of which the client has ACKed any response.
    pub(crate) fn acked_types(&self) -> Types {
        self.acked_types
    }

    /// The newest NACK that concerns the subject, apart from its named pieces.
    pub(crate) fn concern(&self, subject: &Subject<'_>) -> Option<Concern<'_>> {
        let has_nack_without_ack = self.kept.iter().any(|nack| !nack.is_followed_by_ack);
        for nack in self.kept.iter().rev() {
            // A later ACK of the type has probably replaced the rejected resource. But if each NACK had one, and the stream still
            // rejects a resource, then an ACK was for other resources, as in delta.
            let is_replaced = nack.is_followed_by_ack && has_nack_without_ack;
            if let Some(concern) = nack.concern(subject, is_replaced) {
                return Some(concern);
            }
        }
        None
    }
}

#[derive(Debug)]
struct Nack {
    rejection: Rejection,
    /// The newest publication that the NACK applies to.
    generation: Generation,
    /// The last publication of which the client has ACKed the whole type.
    acked: Option<Generation>,
    /// Whether the client has ACKed a later response of the type.
    is_followed_by_ack: bool,
    /// Whether the stream has settled since the NACK.
    is_settled: bool,
}

impl Nack {
    fn concern(&self, subject: &Subject<'_>, is_replaced: bool) -> Option<Concern<'_>> {
        let url = self.rejection.type_url();
        let text = NackText::read(self.rejection.message());
        // A message with a complete list of the invalid resources clears all others.
        let may_concern_unlisted = !text.is_complete();
        let mut is_suspected = false;

        // A result that is newer than the NACK is not concerned, so a replaced NACK needs no special case here.
        for resource in subject.resources {
            if resource.type_url() != url {
                continue;
            }
            if text.lists(resource.name()) && subject.since <= self.generation {
                return Some(Concern::Caused(&self.rejection));
            }
            is_suspected |= may_concern_unlisted && self.has_change_of(subject.since);
        }

        // Another part can correct the resource that has the value, while the value itself stays as old as the NACK.
        if !is_replaced {
            match &subject.places {
                Some(places) => {
                    for Place { piece, since } in places {
                        let is_whole_resource = piece.member.is_none() && piece.type_url == *url;
                        if !is_whole_resource || !self.has_change_of(*since) {
                            continue;
                        }
                        if text.lists(&piece.name) {
                            return Some(Concern::Caused(&self.rejection));
                        }
                        is_suspected |= may_concern_unlisted;
                    }
                }
                // The value can be in each resource of its consumers, and so also in a listed one.
                None => {
                    is_suspected |=
                        subject.consumers.contains(url) && self.has_change_of(subject.since);
                }
            }
        }

        if !is_suspected {
            return None;
        }
        Some(Concern::Suspected(Some(&self.rejection)))
    }

    /// Whether a change of this publication is in the NACKed response, and not in the last ACKed one.
    fn has_change_of(&self, publication: Generation) -> bool {
        self.acked < Some(publication) && publication <= self.generation
    }
}

#[cfg(test)]
mod tests {
    use portolan_core::Resource;
    use portolan_core::well_known::{CLUSTER, ROUTE};

    use super::*;

    fn generation(number: u64) -> Generation {
        (0..number).fold(Generation::default(), |generation, _| generation.next())
    }

    fn is_route_nacked(nacks: &Nacks, since: u64) -> bool {
        let subject = Subject {
            since: generation(since),
            resources: &[],
            consumers: Types::of(&ROUTE),
            places: None,
        };
        nacks.concern(&subject).is_some()
    }

    #[test]
    fn a_nack_without_names_concerns_the_parts_that_changed_since_the_last_ack() {
        let mut nacks = Nacks::default();
        nacks.acked(&ROUTE);
        for number in [5, 6] {
            let settled = Some(generation(number - 1));
            nacks.nacked(Rejection::new(ROUTE, "bad"), generation(number), settled);
        }
        let nacked = [4, 5, 6, 7].map(|since| is_route_nacked(&nacks, since));
        assert_eq!(nacked, [false, true, true, false]);
    }

    #[test]
    fn a_nack_of_the_first_response_of_a_type_concerns_all_its_parts() {
        let mut nacks = Nacks::default();
        nacks.acked(&CLUSTER);
        nacks.nacked(
            Rejection::new(ROUTE, "bad"),
            generation(6),
            Some(generation(5)),
        );
        assert!(is_route_nacked(&nacks, 1));
    }

    #[test]
    fn nacks_with_names_concern_only_the_named_clusters() {
        let mut nacks = Nacks::default();
        for (number, list) in [(2, "a-b: bad, c: bad"), (3, "d: bad")] {
            let message = format!("Error adding/updating cluster(s) {list}");
            nacks.nacked(Rejection::new(CLUSTER, &message), generation(number), None);
        }
        let is_nacked = |name: &str| {
            let subject = Subject {
                since: generation(2),
                resources: &[Resource::builder(CLUSTER, name, Vec::new())
                    .build()
                    .unwrap()],
                consumers: Types::default(),
                places: None,
            };
            nacks.concern(&subject).is_some()
        };
        let nacked = ["a-b", "a", "b", "c", "d"].map(is_nacked);
        assert_eq!(nacked, [true, false, false, true, true]);
    }

    #[test]
    fn a_nack_in_a_rollout_belongs_to_the_next_settlement_only() {
        let mut nacks = Nacks::default();
        nacks.nacked(Rejection::new(ROUTE, "bad"), generation(1), None);
        for number in [2, 3] {
            nacks.settled(Settlement::new(generation(number), true));
        }
        assert_eq!(
            [2, 3].map(|since| is_route_nacked(&nacks, since)),
            [true, false]
        );
    }
}
