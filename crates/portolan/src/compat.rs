//! Former constructors, for programs from before the first release.

use std::sync::Arc;

use portolan_cache::SnapshotCache;
use portolan_core::{GroupKey, NodeHash};
use portolan_server::XdsServerBuilder;
use portolan_translator::{IncrementalTranslator, PublishLoopBuilder, Translator};

use crate::{ControlPlane, ControlPlaneBuilder};

impl<M: Send + Sync + 'static, K: GroupKey> ControlPlane<M, K> {
    #[doc(hidden)]
    #[deprecated(note = "use `ControlPlane::builder(node_hash, translator).start()`")]
    pub fn start<H: NodeHash<Key = K>>(node_hash: H, translator: impl Translator<M, K>) -> Self {
        Self::builder(node_hash, translator).start()
    }

    #[doc(hidden)]
    #[deprecated(
        note = "use `ControlPlane::builder` with `with_cache`, `with_publish_loop` and `with_server`"
    )]
    pub fn start_with<H: NodeHash<Key = K>>(
        cache: SnapshotCache<H>,
        translator: impl Translator<M, K>,
        publish: impl FnOnce(PublishLoopBuilder<M, K>) -> PublishLoopBuilder<M, K>,
        server: impl FnOnce(XdsServerBuilder) -> XdsServerBuilder,
    ) -> Self {
        ControlPlaneBuilder::on_cache(cache, translator).start_with(publish, server)
    }
}

impl<M: Send + Sync + 'static, K: GroupKey, D: Send + Sync + 'static> ControlPlane<M, K, D> {
    #[doc(hidden)]
    #[deprecated(note = "use `ControlPlane::builder` with `with_incremental_translator`")]
    pub fn start_incremental<H: NodeHash<Key = K>>(
        node_hash: H,
        translator: impl Translator<M, K> + IncrementalTranslator<M, K, Detail = D>,
    ) -> Self {
        let translator = Arc::new(translator);
        ControlPlane::builder(node_hash, Arc::clone(&translator))
            .with_incremental_translator(translator)
            .start()
    }
}
