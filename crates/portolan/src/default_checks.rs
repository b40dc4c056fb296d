use bytes::Bytes;
use portolan_consistency::Checks;
use portolan_core::{Facts, GroupKey, References, TypeUrl};
use portolan_server::XdsServer;
use portolan_translator::PublishLoopBuilder;

use crate::sources::ExternalTypes;

pub(crate) fn with_default_checks<M, G: GroupKey>(
    publish_loop: PublishLoopBuilder<M, G>,
    xds: &XdsServer,
    external: &ExternalTypes,
) -> PublishLoopBuilder<M, G> {
    publish_loop.with_checks(external.declare(Checks::new(ServersReferences(xds.clone()))))
}

/// Reads references as the server does. A resource stores the result of its first reader, and the checks read before
/// the server. With any other reader, the server would lose the references of the user's own types.
#[derive(Debug)]
struct ServersReferences(XdsServer);

impl References for ServersReferences {
    fn facts(&self, type_url: &TypeUrl, body: &Bytes) -> Facts {
        self.0.references().facts(type_url, body)
    }
}
