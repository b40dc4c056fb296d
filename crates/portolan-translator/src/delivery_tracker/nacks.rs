//! Decides whether the NACKs of a stream concern the result of one part.

use portolan_core::{Generation, Name, Resource, Settlement, TypeUrl};
use portolan_references::pieces::Piece;

use super::{Place, Rejection};
use crate::tracked::{Key, Types};

/// The number of different NACKs that are kept for a stream.
const MAX_KEPT: usize = 16;

/// The starts of the messages in which Envoy and gRPC's C core list the rejected resources. They apply the others.
const LISTS_NAMES: [&str; 2] = [
    "Error adding/updating ",
    "xDS response validation errors: [",
];

/// Envoy cuts its messages at this length.
const CUT_AT: usize = 4096;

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

    pub(super) fn has_acked(&self, type_url: &TypeUrl) -> bool {
        self.acked_types.contains(type_url)
    }

    pub(super) fn newest(&self, type_url: &TypeUrl) -> Option<&Rejection> {
        let mut all = self.standing.iter().map(|nack| &nack.rejection);
        all.rfind(|rejection| rejection.type_url() == type_url)
    }

    /// The newest NACK that concerns the subject, apart from its named pieces.
    pub(super) fn of(
        &self,
        subject: &Subject<'_>,
        may_reject: impl Fn(&TypeUrl, &Name) -> bool,
    ) -> Option<&Rejection> {
        // A later ACK has probably replaced a rejected resource, unless no other NACK explains why the stream still rejects one.
        let has_other = self.standing.iter().any(|nack| !nack.is_followed_by_ack);
        let concerns = |nack: &&Nack| {
            let url = nack.rejection.type_url();
            let is_new = |since| Some(since) > nack.acked && since <= nack.generation;
            let may_be = |name: &Name| nack.rejection.may_name(name) && may_reject(url, name);
            let is_rejected = |own: &Resource| {
                (nack.rejection.lists(own.name()) && subject.since <= nack.generation)
                    || (is_new(subject.since) && may_be(own.name()))
            };
            let is_in = |Place { piece, since }: &Place| {
                piece.member.is_none()
                    && piece.type_url == *url
                    && is_new(*since)
                    && may_be(&piece.name)
            };
            let is_consumed = match &subject.places {
                Some(places) => places.iter().any(is_in),
                None => is_new(subject.since) && subject.consumers.contains(url),
            };
            let mut own = subject.resources.iter().filter(|own| own.type_url() == url);
            let is_replaced = nack.is_followed_by_ack && has_other;
            own.any(is_rejected) || (is_consumed && !is_replaced)
        };
        self.standing
            .iter()
            .rfind(concerns)
            .map(|nack| &nack.rejection)
    }
}

impl Subject<'_> {
    /// Its resources, and those that its value can be in outside of named pieces.
    pub(super) fn whole_resources(&self) -> impl Iterator<Item = Key> {
        let own = self.resources.iter().map(|it| Piece::of(it).key());
        let pieces = self.places.iter().flatten().map(|place| &place.piece);
        own.chain(pieces.filter(|it| it.member.is_none()).map(Piece::key))
    }
}

impl Rejection {
    /// Whether the message lists the rejected resources, and this is one of them.
    pub(super) fn lists(&self, name: &str) -> bool {
        has_list(self.message()) && lists(self.message(), name)
    }

    /// False if the message lists the rejected resources, and this is not one of them.
    pub(super) fn may_name(&self, name: &str) -> bool {
        let message = self.message();
        !has_list(message) || message.len() >= CUT_AT || lists(message, name)
    }
}

fn has_list(message: &str) -> bool {
    LISTS_NAMES.iter().any(|start| message.starts_with(start))
}

/// Whether a message has the entry `<name>: <error>`.
fn lists(message: &str, name: &str) -> bool {
    message.match_indices(name).any(|(at, _)| {
        let (before, after) = (&message[..at], &message[at + name.len()..]);
        let index = before
            .strip_suffix(": ")
            .map(|text| text.trim_end_matches(|c: char| c.is_ascii_digit()));
        let starts_entry = ["(s) ", ", ", "\n"].iter().any(|end| before.ends_with(end))
            || index.is_some_and(|text| text.ends_with("resource index "));
        starts_entry && after.starts_with(": ")
    })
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
        nacks.of(&subject, |_, _| true).is_some()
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
            nacks.of(&subject, |_, _| true).is_some()
        };
        let nacked = ["a-b", "a", "b", "c", "d"].map(is_nacked);
        assert_eq!(nacked, [true, false, false, true, true]);
    }

    /// The message is that of grpcio 1.85.
    #[test]
    fn a_nack_of_grpc_lists_its_resources() {
        let message = "xDS response validation errors: [resource index 0: s2: INVALID_ARGUMENT: errors validating Cluster resource: \
            [field:lb_policy error:LB policy is not supported]]";
        assert!(LISTS_NAMES.iter().any(|start| message.starts_with(start)));
        assert_eq!(
            ["s2", "s1", "2", "INVALID_ARGUMENT"].map(|name| lists(message, name)),
            [true, false, false, false]
        );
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
