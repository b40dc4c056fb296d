//! The fallback for a source that reports only responses and settlements, and passes no [record](super::answers) on.
//!
//! Say a stream has settled on publication 4, and then NACKs routes of 6. That concerns each part whose value in a route configuration
//! has changed in 5 or 6. If the message lists resources, it concerns only the parts in these.

use portolan_core::internal::nack_text::NackText;
use portolan_core::{Generation, Resource, Settlement, TypeUrl};

use super::answers::Concern;
use super::{Place, Rejection};
use crate::tracked::Types;

/// The number of different NACKs that are kept for a stream.
const MAX_KEPT: usize = 16;

/// The published result of a part.
#[derive(Debug)]
pub(crate) struct Subject<'a> {
    /// The first publication with the result.
    pub(crate) since: Generation,
    pub(crate) resources: &'a [Resource],
    /// The types of the resources that its value can be in.
    pub(crate) consumers: Types,
    /// The pieces that its value can be in. `None` if there are too many, so that `consumers` counts.
    pub(crate) places: Option<Vec<Place>>,
}

/// The NACKs of a stream since it last settled without a rejected resource.
#[derive(Debug, Default)]
pub(super) struct Nacks {
    /// Oldest first.
    standing: Vec<Nack>,
    acked_types: Types,
}

#[derive(Debug)]
struct Nack {
    rejection: Rejection,
    generation: Generation,
    /// The last publication of which the client has ACKed the whole type.
    acked: Option<Generation>,
    is_followed_by_ack: bool,
    is_settled: bool,
}

impl Nacks {
    /// `settled` is the last publication that the stream has settled on.
    pub(super) fn nacked(
        &mut self,
        rejection: Rejection,
        generation: Generation,
        settled: Option<Generation>,
    ) {
        let url = rejection.type_url();
        // A client that has just started settles before it has requested all types.
        let settled =
            settled.filter(|settled| *settled < generation && self.acked_types.contains(url));
        let earlier = self
            .standing
            .iter()
            .find(|nack| nack.rejection.type_url() == url);
        let acked = earlier.map_or(settled, |earlier| earlier.acked);
        self.standing.retain(|nack| nack.rejection != rejection);
        if self.standing.len() == MAX_KEPT {
            self.standing.remove(0);
        }
        self.standing.push(Nack {
            rejection,
            generation,
            acked,
            is_followed_by_ack: false,
            is_settled: false,
        });
    }

    pub(super) fn acked(&mut self, type_url: &TypeUrl) {
        self.acked_types = self.acked_types | Types::of(type_url);
        for nack in &mut self.standing {
            nack.is_followed_by_ack |= nack.rejection.type_url() == type_url;
        }
    }

    /// In a rollout, a node gets a change before the publication with it exists. So its NACK belongs to its next settlement.
    pub(super) fn settled(&mut self, settlement: Settlement) {
        if !settlement.is_rejecting() {
            self.standing = Vec::new();
        }
        for nack in self.standing.iter_mut().filter(|nack| !nack.is_settled) {
            nack.is_settled = true;
            if !nack.is_followed_by_ack {
                nack.generation = nack.generation.max(settlement.generation());
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.standing.is_empty()
    }

    /// The client rejects nothing, although it has not settled.
    pub(super) fn clear(&mut self) {
        self.standing = Vec::new();
    }

    /// The types of which the client has ACKed any response.
    pub(super) fn acked_types(&self) -> Types {
        self.acked_types
    }

    /// The newest NACK that concerns the subject, apart from its named pieces.
    pub(super) fn concern(&self, subject: &Subject<'_>) -> Option<Concern<'_>> {
        let has_unanswered = self.standing.iter().any(|nack| !nack.is_followed_by_ack);
        self.standing.iter().rev().find_map(|nack| {
            // A later ACK has probably replaced a rejected resource, unless no other NACK explains why the stream still rejects one.
            let is_replaced = nack.is_followed_by_ack && has_unanswered;
            nack.concern(subject, is_replaced)
        })
    }
}

impl Nack {
    fn concern(&self, subject: &Subject<'_>, is_replaced: bool) -> Option<Concern<'_>> {
        let url = self.rejection.type_url();
        let text = NackText::read(self.rejection.message());
        let is_new = |since| Some(since) > self.acked && since <= self.generation;
        let mut is_suspected = false;
        for own in subject.resources.iter().filter(|own| own.type_url() == url) {
            if text.lists(own.name()) && subject.since <= self.generation {
                return Some(Concern::Caused(&self.rejection));
            }
            is_suspected |= is_new(subject.since) && !text.is_complete();
        }
        if !is_replaced {
            for Place { piece, since } in subject.places.iter().flatten() {
                if piece.member.is_some() || piece.type_url != *url || !is_new(*since) {
                    continue;
                }
                if text.lists(&piece.name) {
                    return Some(Concern::Caused(&self.rejection));
                }
                is_suspected |= !text.is_complete();
            }
            is_suspected |= subject.places.is_none()
                && is_new(subject.since)
                && subject.consumers.contains(url);
        }
        if !is_suspected {
            return None;
        }
        Some(Concern::Suspected(Some(&self.rejection)))
    }
}

#[cfg(test)]
mod tests {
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
