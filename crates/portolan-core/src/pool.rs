//! Stores equal resources and equal sets once.

use std::fmt;

use crate::interner::Interner;
use crate::{resource, resource_set};

/// The resources and sets that are in use. Builders with the same pool share equal ones, and with them their encodings,
/// references and validation results. The pool keeps none of them alive.
#[derive(Default)]
pub struct Pool {
    pub(crate) resources: Interner<resource::ResourceInner>,
    pub(crate) sets: Interner<resource_set::SetInner>,
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::well_known::{CLUSTER, LISTENER};
    use crate::{Resource, ResourceBuilder, Snapshot};

    fn snapshot(pool: &Arc<Pool>, resources: &[ResourceBuilder]) -> Snapshot {
        let mut out = Snapshot::builder().with_pool(pool);
        for resource in resources {
            out.insert(resource.clone()).unwrap();
        }
        out.build()
    }

    fn cluster(name: &str) -> ResourceBuilder {
        Resource::builder(CLUSTER, name, &b"1"[..])
    }

    #[test]
    fn snapshots_share_equal_resources_and_equal_sets() {
        let pool = Arc::default();
        let both = [cluster("a"), cluster("b")];
        let snapshots = [&both[..], &both, &both[..1]].map(|some| snapshot(&pool, some));
        let [first, equal, other] = snapshots.each_ref().map(|s| s.set(&CLUSTER).unwrap());
        assert_eq!(first.id(), equal.id());
        assert_ne!(first.id(), other.id());
        assert!((first.get("a").unwrap()).is_same_value(other.get("a").unwrap()));
    }

    #[test]
    fn another_type_or_ttl_is_not_shared() {
        let pool = Arc::default();
        let _plain = snapshot(&pool, &[cluster("a")]);
        let listeners = snapshot(&pool, &[Resource::builder(LISTENER, "a", &b"1"[..])]);
        let listener = listeners.lookup(&LISTENER, "a").present().unwrap();
        assert_eq!(*listener.type_url(), LISTENER);
        let ttls = [1, 2].map(Duration::from_secs);
        let timed = ttls.map(|ttl| snapshot(&pool, &[cluster("a").ttl(ttl)]));
        let found = timed.map(|s| s.lookup(&CLUSTER, "a").present().unwrap().ttl().unwrap());
        assert_eq!(found, ttls);
    }
}
