//! The number of inotify instances that Envoy needs for the files of a snapshot.

use std::collections::BTreeSet;
use std::mem::take;

use portolan_core::well_known::{ENDPOINT, RUNTIME};
use portolan_core::{ResourceSet, Snapshot};

use super::SubscriptionFiles;
use super::rewrite::Rewriter;

impl SubscriptionFiles {
    /// The number of subscriptions of an Envoy that follows this snapshot. Each has an inotify instance of its own.
    #[doc(hidden)]
    #[must_use]
    pub fn subscriptions(&self, snapshot: &Snapshot) -> usize {
        let mut rewriter = Rewriter::new(&self.layout);
        let mut shared = BTreeSet::new();
        // The bootstrap names the files of the clusters, the listeners and the runtime layers.
        let mut own = 2 + snapshot.set(&RUNTIME).map_or(0, ResourceSet::len);
        for resource in snapshot.sets().flat_map(|(_, set)| set.iter()) {
            // `write` reports a resource that files cannot express.
            drop(rewriter.resource(resource));
            for (url, name) in take(&mut rewriter.referred) {
                // Clusters with the same service name do not share a subscription.
                if url == ENDPOINT {
                    own += 1;
                } else {
                    shared.insert((url, name));
                }
            }
        }
        own + shared.len()
    }
}

#[cfg(test)]
mod tests {
    use portolan_resources::{AddTyped as _, build};

    use super::*;

    #[test]
    fn listeners_share_a_subscription_but_clusters_do_not() {
        let mut snapshot = Snapshot::builder();
        for (name, port) in [("a", 1), ("b", 2)] {
            let mut cluster = build::eds_cluster(name);
            cluster.eds_cluster_config.as_mut().unwrap().service_name = "web".to_owned();
            let listener = build::http_listener(name, ([127, 0, 0, 1], port).into(), "routes");
            snapshot.add(&cluster).unwrap().add(&listener).unwrap();
        }
        snapshot.add(&build::assignment("unused", [])).unwrap();
        let files = SubscriptionFiles::new("out").unwrap();
        assert_eq!(files.subscriptions(&snapshot.build()), 2 + 2 + 1);
    }
}
