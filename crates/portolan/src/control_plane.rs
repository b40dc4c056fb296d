use std::fmt;
use std::sync::Arc;

use portolan_cache::SnapshotCacheWriter;
use portolan_core::{GroupKey, NodeHash};
use portolan_server::XdsServer;
use portolan_server::transport::{Incoming, Serve};
use portolan_translator::{PublishError, Publisher, Reports, Translator};

use crate::ControlPlaneBuilder;

/// A complete control plane, which translates your data to Envoy's resources and serves them.
///
/// Start it with a [`NodeHash`], which assigns each proxy to a group, and a [`Translator`], which builds the resources of a group. Then
/// publish your data, the *model*, whenever it changes:
///
/// ```no_run
/// use std::net::SocketAddr;
///
/// use portolan::prelude::*;
///
/// /// The model: the addresses of one service.
/// struct Web(Vec<SocketAddr>);
///
/// fn translate(web: &Web, _group: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
///     out.add(&build::tcp_listener("ingress", "0.0.0.0:10000".parse()?, "web"))?
///         .add(&build::eds_cluster("web"))?
///         .add(&build::assignment("web", web.0.iter().copied()))?;
///     Ok(())
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), BoxError> {
///     let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
///     plane.publish(Web(vec!["127.0.0.1:9001".parse()?])).await?;
///     plane.serve(Incoming::bind("127.0.0.1:18000")?).until(shutdown_signal()).await?;
///     Ok(())
/// }
/// ```
///
/// To serve on a tonic server of your own, add `plane.xds().ads()` to it, as the [crate documentation](crate) shows. To wait until the
/// proxies have ACKed a change, use [`Publisher::wait`].
///
/// A task, the *publish loop*, runs the translator for a group when its first node connects, and again after each change of the model.
/// The loop writes each result to a [`SnapshotCache`](crate::SnapshotCache), which an [`XdsServer`] serves. Clones share all three.
///
/// You can drop the plane while its server runs, and new proxies still receive the last model. The loop ends and frees
/// the model once the server, its discovery services and all [`Publisher`]s are dropped.
///
/// `M` is the model, and `K` the key of a group.
pub struct ControlPlane<M, K: GroupKey> {
    pub(crate) publisher: Publisher<M, K>,
    pub(crate) snapshots: SnapshotCacheWriter<K>,
    pub(crate) xds: XdsServer,
    #[cfg(all(feature = "envoy-gate", feature = "testing"))]
    pub(crate) external: crate::sources::External,
    #[cfg(feature = "steering")]
    pub(crate) steering: Option<crate::steering::Steering>,
}

impl<M: Send + Sync + 'static, K: GroupKey> ControlPlane<M, K> {
    /// Configures a control plane. `node_hash` assigns each node to a group, and `translator` builds the resources of
    /// each group from the model.
    pub fn builder<H>(node_hash: H, translator: impl Translator<M, K>) -> ControlPlaneBuilder<M, H>
    where
        H: NodeHash<Key = K>,
    {
        ControlPlaneBuilder::new(node_hash, translator)
    }
}

impl<M, K: GroupKey> ControlPlane<M, K> {
    /// Replaces the model, and waits until it is published for each group that has nodes. Short for
    /// [`Publisher::publish`].
    ///
    /// **Before the first node connects, the call returns `Ok` without running the translator.** To find errors at
    /// startup, register your groups with [`Publisher::serve_group`] first.
    ///
    /// # Errors
    /// Returns the reason if the model was not published for a group. The group keeps its last known good snapshot.
    pub async fn publish(&self, model: impl Into<Arc<M>>) -> Result<Reports<K>, PublishError<K>> {
        self.publisher.publish(model).await
    }

    /// Translates a model for these groups and runs all gates, but publishes nothing. The groups need no nodes. Short
    /// for [`Publisher::validate`].
    ///
    /// ```
    /// use portolan::prelude::*;
    ///
    /// fn translate(port: &u16, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    ///     out.add(&build::tcp_listener("metrics", ([0, 0, 0, 0], 9090).into(), "metrics"))?;
    ///     out.add(&build::tcp_listener("web", ([0, 0, 0, 0], *port).into(), "web"))?;
    ///     Ok(())
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() {
    /// let plane = ControlPlane::builder(NodeId::default(), translate).start();
    /// let error = plane.validate(9090, ["envoy-1".to_owned()]).await.unwrap_err();
    /// assert!(error.to_string().contains("also used by Listener"));
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns the reason if the model would not be published for one of the groups.
    pub async fn validate(
        &self,
        model: impl Into<Arc<M>>,
        groups: impl IntoIterator<Item = K>,
    ) -> Result<Reports<K>, PublishError<K>>
    where
        M: Send + Sync + 'static,
    {
        self.publisher.validate(model, groups).await
    }

    /// Serves clients that connect to `incoming`. Short for [`XdsServer::serve`].
    ///
    /// To serve on a tonic or axum server of your own, add the routes of [`xds`](Self::xds) to it.
    pub fn serve(&self, incoming: Incoming) -> Serve {
        self.xds.serve(incoming)
    }

    /// Shows the status of each node as a page and as JSON, with the problems that hold changes back and the last 8
    /// publications of each group.
    /// [`SnapshotCache::with_publications`](portolan_cache::SnapshotCache::with_publications) changes their number.
    ///
    /// ```no_run
    /// # use portolan::prelude::*;
    /// # fn start(plane: &ControlPlane<(), String>) {
    /// tokio::spawn(plane.admin().serve_locally(18001));
    /// # }
    /// ```
    #[cfg(feature = "admin")]
    pub fn admin(&self) -> portolan_admin::Admin {
        let admin = portolan_admin::Admin::new(&self.xds)
            .with_groups(&self.snapshots)
            .with_publish_status(self.publisher.status());
        #[cfg(feature = "steering")]
        if let Some(steering) = &self.steering {
            return admin.with_steering(steering);
        }
        admin
    }

    /// Rolls groups back, and reports their rollouts and quarantines. `None` without
    /// [`with_steering`](ControlPlaneBuilder::with_steering).
    #[cfg(feature = "steering")]
    #[must_use]
    pub fn steering(&self) -> Option<&crate::steering::Steering> {
        self.steering.as_ref()
    }

    /// The publisher, which passes models to the publish loop.
    #[must_use]
    pub fn publisher(&self) -> &Publisher<M, K> {
        &self.publisher
    }

    /// The published snapshots of all node groups. You can publish here as well, but the next translation of the group
    /// replaces your snapshot. With steering, nodes only get the snapshots of the translator.
    #[must_use]
    pub fn snapshots(&self) -> &SnapshotCacheWriter<K> {
        &self.snapshots
    }

    /// The xDS server: its routes, the status of the nodes, and shutdown.
    #[must_use]
    pub fn xds(&self) -> &XdsServer {
        &self.xds
    }
}

#[cfg(feature = "admin")]
impl<M, K> ControlPlane<M, K>
where
    M: Send + Sync + 'static,
    K: GroupKey,
{
    /// Like [`admin`](Self::admin), and accepts the commands of operators, such as `portolan rollback` and `portolan confirm`.
    /// Rollbacks, rollouts and the quarantine need `with_steering`.
    ///
    /// ```no_run
    /// use portolan::admin::{Commands, Token, TokenError};
    /// use portolan::prelude::*;
    ///
    /// fn start(plane: &ControlPlane<(), String>) -> Result<(), TokenError> {
    ///     let commands = Commands::for_token(Token::from_file("/run/secrets/portolan")?);
    ///     tokio::spawn(plane.admin_with_commands(commands).serve_locally(18001));
    ///     Ok(())
    /// }
    /// ```
    pub fn admin_with_commands(&self, commands: portolan_admin::Commands) -> portolan_admin::Admin {
        let commands = commands.with_publisher(self.publisher(), self.snapshots());
        self.admin().with_commands(commands)
    }
}

// A derive would require the trait of the model too.
impl<M, K: GroupKey> Clone for ControlPlane<M, K> {
    fn clone(&self) -> Self {
        Self {
            publisher: self.publisher.clone(),
            snapshots: self.snapshots.clone(),
            xds: self.xds.clone(),
            #[cfg(all(feature = "envoy-gate", feature = "testing"))]
            external: self.external.clone(),
            #[cfg(feature = "steering")]
            steering: self.steering.clone(),
        }
    }
}

impl<M, K: GroupKey> fmt::Debug for ControlPlane<M, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("ControlPlane");
        fields.field("publisher", &self.publisher);
        fields.field("snapshots", &self.snapshots);
        fields.field("xds", &self.xds);
        #[cfg(feature = "steering")]
        fields.field("steering", &self.steering);
        fields.finish()
    }
}
