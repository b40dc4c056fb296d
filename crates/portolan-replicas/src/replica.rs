use std::num::NonZeroU16;

use sha2::{Digest, Sha256};

/// A replica of the control plane, identified by the host and port in the bootstraps of its clients.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica {
    host: String,
    port: u16,
    weight: NonZeroU16,
}

impl Replica {
    /// `host` is a DNS name or an IP address, without brackets. It must remain the same after a restart, like the name of
    /// a pod in a `StatefulSet`.
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self {
            host: host.into(),
            port,
            weight: NonZeroU16::MIN,
        }
    }

    /// Sets the share of the node groups or streams, relative to the other replicas. Default: 1.
    #[must_use]
    pub fn with_weight(mut self, weight: NonZeroU16) -> Self {
        self.weight = weight;
        self
    }

    /// The DNS name or IP address.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The port for xDS.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The [weight](Self::with_weight).
    #[must_use]
    pub fn weight(&self) -> NonZeroU16 {
        self.weight
    }

    /// The host and port as in a URL.
    #[must_use]
    pub fn authority(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    /// Has an exponential distribution with the weight as its rate. The chance of the smallest distance is therefore
    /// proportional to the weight. Bootstraps contain the result, so the function must never change.
    fn distance(&self, group: &str) -> f64 {
        let hash = Sha256::digest(format!("{}/{group}", self.authority()));
        let hash = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]);
        let uniform = (f64::from(hash) + 0.5) / (f64::from(u32::MAX) + 1.0);
        -uniform.ln() / f64::from(self.weight.get())
    }
}

/// Orders the replicas for a node group by weighted rendezvous hashing. The first one owns the group, and the next one
/// takes over if it fails. A new replica only takes groups; no group moves between the others.
///
/// List the replicas in this order in the bootstrap of a gRPC client, which uses a later one only while it lacks a resource. For
/// Envoy, use [`bootstrap_cluster`](crate::bootstrap_cluster).
pub fn rank<'a>(replicas: impl IntoIterator<Item = &'a Replica>, group: &str) -> Vec<&'a Replica> {
    let with_distance = |replica: &'a Replica| (replica.distance(group), replica);
    let mut ranked: Vec<_> = replicas.into_iter().map(with_distance).collect();
    ranked.sort_by(|a, b| a.0.total_cmp(&b.0).then_with(|| a.1.cmp(b.1)));
    ranked.into_iter().map(|(_, replica)| replica).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The owner of each of 3,000 groups. The port of each replica is its weight.
    fn owners(weights: &[u16]) -> Vec<u16> {
        let replica = |&port: &u16| Replica::new("xds", port).with_weight(port.try_into().unwrap());
        let replicas: Vec<_> = weights.iter().map(replica).collect();
        let owner = |group| rank(&replicas, &format!("group-{group}"))[0].port();
        (0..3000).map(owner).collect()
    }

    #[test]
    fn replicas_own_groups_in_proportion_to_their_weight() {
        let owners = owners(&[1, 2, 3]);
        for (port, expected) in [(1, 500), (2, 1000), (3, 1500)] {
            let owned = owners.iter().filter(|owner| **owner == port).count();
            assert!(owned.abs_diff(expected) < 75, "{port}: {owned}");
        }
    }

    #[test]
    fn groups_only_move_to_a_new_replica() {
        let mut moves = owners(&[1, 2]).into_iter().zip(owners(&[3, 2, 1]));
        assert!(moves.all(|(before, after)| after == before || after == 3));
    }

    #[test]
    fn the_hash_is_stable() {
        assert_eq!(
            owners(&[1, 2, 3])[..12],
            [3, 2, 3, 3, 2, 3, 3, 2, 1, 2, 1, 2]
        );
    }
}
