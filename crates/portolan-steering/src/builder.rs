use std::sync::Arc;

use portolan_cache::{SnapshotCacheReader, SnapshotCacheWriter};
use portolan_core::well_known::{ENDPOINT, LOCALITY_ENDPOINT, SECRET};
use portolan_core::{Node, NodeHash, Peer, References, TypeUrl};

use crate::archive::Secrets;
use crate::cache::SteeredCache;
use crate::commands::Steering;
use crate::driver::stores::Stores;
use crate::panics::ContainedStore;
use crate::registry::Groups;
use crate::rollout::plan::RolloutPlan;
use crate::settings::{Settings, Sharing};
use crate::store::{ArchiveStore, DecisionStore, Records};

/// Configures [`Steering`]. Rollbacks need no settings. All replicas should have the same ones.
#[derive(Debug)]
#[must_use]
pub struct SteeringBuilder {
    settings: Settings,
    decisions: Option<Box<dyn DecisionStore>>,
    secrets: Secrets,
    disk: Option<Box<dyn ArchiveStore>>,
}

impl Steering {
    /// Starts with the defaults: only rollbacks, and all state in memory.
    pub fn builder() -> SteeringBuilder {
        SteeringBuilder::new()
    }
}

impl SteeringBuilder {
    fn new() -> Self {
        Self {
            settings: Settings::default(),
            decisions: None,
            secrets: Secrets::Omit,
            disk: None,
        }
    }

    /// Sends each new configuration to the nodes of a group in steps. Default: all nodes get it at once.
    pub fn with_rollout(mut self, plan: RolloutPlan) -> Self {
        self.settings.plan = Some(plan);
        self
    }

    /// Quarantines resources and virtual hosts that a [quorum](Self::with_quorum) of nodes NACKs. Default: off.
    ///
    /// The nodes get the last ACKed version instead, or none if the resource is new. Changes that decide about the
    /// same requests are withheld with it, and the nodes get all others. If some
    /// nodes ACK the resource, the quarantine only applies to the client versions that NACK it. The quarantine ends when the
    /// resource changes. During a [rollout](Self::with_rollout), NACKs first cause a rollback. The canaries then find the
    /// invalid resources, and the rollout starts again without them.
    pub fn with_quarantine(mut self) -> Self {
        self.settings.quarantines = true;
        self
    }

    /// Makes the resources of this type a part of the [configuration](crate), so that rollouts and rollbacks cover them. Default: a
    /// type of your own, like a runtime layer, always comes from the newest snapshot.
    ///
    /// All replicas need the same declarations, because these resources change the [id](Steering::config_id) of a configuration.
    /// Their NACKs stop a rollout, but the quarantine does not search them.
    ///
    /// # Panics
    /// Panics for endpoints and secrets. Their older versions can lead to dead backends, or be revoked.
    pub fn with_configuration_type(mut self, type_url: TypeUrl) -> Self {
        assert!(
            ![ENDPOINT, LOCALITY_ENDPOINT, SECRET].contains(&type_url),
            "{type_url} cannot be configuration, because nodes always need the newest endpoints and secrets"
        );
        self.settings.types.declare(type_url);
        self
    }

    /// Sets how many distinct nodes must NACK to stop a rollout or to quarantine a resource; at least 1. Default: 3. With 1, any
    /// client can stop changes for its group.
    pub fn with_quorum(mut self, nodes: usize) -> Self {
        self.settings.quorum = nodes.max(1);
        self
    }

    /// Sets which groups share a rollout. Default: [`Sharing::SmallGroups`].
    ///
    /// The changes of these groups that arrive within seconds form one rollout. Its steps select from the nodes of all affected groups,
    /// and its verdict holds for all of them. Unless this is [`Sharing::Never`], the quorum of the quarantine also counts the nodes of
    /// other groups that NACK the same content.
    pub fn with_sharing(mut self, sharing: Sharing) -> Self {
        self.settings.sharing = sharing;
        self
    }

    /// Sets the name under which a stream counts towards the quorum. Default: the node id.
    ///
    /// A client can claim many node ids unless an admission check verifies them. Without such a check, use the peer's identity
    /// or IP address.
    pub fn with_voter(mut self, voter: fn(&Node, &Peer) -> String) -> Self {
        self.settings.voter = voter;
        self
    }

    /// Sets how many configurations a group keeps for rollbacks, including the model; at least 1. Default: 16. Each one uses
    /// memory for the resources that were replaced since.
    pub fn with_history(mut self, configurations: usize) -> Self {
        self.settings.history = configurations.max(1);
        self
    }

    /// For a cache that only a publish loop clears, which it does after the last node has left. The last 1,000 such groups then keep
    /// their history for a day.
    #[doc(hidden)]
    pub fn keeping_histories(mut self) -> Self {
        self.settings.keeps_histories = true;
        self
    }

    /// Sets the store for decisions. Default: the disk if there is one, or else a [`MemoryStore`](crate::MemoryStore).
    ///
    /// Rollouts pause while a store that you set here fails, because another replica may have stopped them.
    pub fn with_decisions(mut self, store: impl DecisionStore) -> Self {
        self.decisions = Some(Box::new(ContainedStore::new(store)));
        self.settings.is_shared = true;
        self
    }

    /// Writes each snapshot to the disk before any node gets it. Default: nothing is written.
    ///
    /// After a restart, new clients get the stored snapshot until the model source provides a model. Reconnecting clients may have
    /// newer resources, and get no responses until then, except after a rollback. If a write is slow, see
    /// [`DiskStore::with_write_wait`](crate::DiskStore::with_write_wait). If it fails, the snapshot is published nevertheless, and the
    /// [status](crate::GroupStatus::errors) has the error until a retry succeeds.
    #[cfg(feature = "disk")]
    pub fn with_disk(mut self, disk: crate::store::DiskStore) -> Self {
        self.decisions.get_or_insert_with(|| Box::new(disk.clone()));
        self.disk = Some(Box::new(disk));
        self
    }

    /// Writes secrets to the disk and to the decision store, unencrypted.
    ///
    /// By default, the stores get no SDS resources, no resources with a private key in PEM format, and no resources with an
    /// inline value in a field that the API marks as sensitive. They log a warning once for each omitted resource that is not an SDS
    /// secret, with the name of the field.
    ///
    /// An SDS resource that the model has replaced or removed is deleted, unless a rollout, a rollback or a quarantine serves a
    /// configuration that had it. A resource with an inline secret stays for as long as its configuration.
    pub fn with_stored_secrets(mut self) -> Self {
        self.secrets = Secrets::Store;
        self
    }

    /// Sets how references between resources are read. Default: those of Envoy's API. Use the same as for the server, because
    /// each resource remembers the first result. A `ControlPlane` passes the server's reader on if you have set one.
    pub fn with_references(mut self, references: impl References + 'static) -> Self {
        self.settings.references = Arc::new(references);
        self
    }

    /// Replaces the reader of references by the server's.
    #[doc(hidden)]
    pub fn with_servers_references(mut self, references: Arc<dyn References>) -> Self {
        self.settings.references = references;
        self
    }

    /// Reads the disk, and starts to steer a cache.
    ///
    /// # Panics
    /// Panics outside of a Tokio runtime.
    pub fn start<H: NodeHash>(
        self,
        writer: SnapshotCacheWriter<H::Key>,
        reader: SnapshotCacheReader<H>,
    ) -> SteeredCache<H> {
        let records = match self.decisions {
            Some(store) => Records::new(store, self.secrets),
            None => Records::in_memory(),
        };
        let stores = Stores::new(records, self.disk, self.secrets);
        let groups = Groups::start(Arc::new(self.settings), Arc::new(stores));
        #[cfg(feature = "metrics")]
        groups.spawn_task(crate::status::metrics::record(Arc::downgrade(&groups)));
        SteeredCache::new(Steering::new(groups), writer, reader)
    }
}
