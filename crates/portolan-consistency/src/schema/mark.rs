use std::sync::atomic::{AtomicU32, Ordering};

use crate::audience::Audience;

/// The numbers with which a validator marks valid resources and virtual hosts, so that other groups need not read them.
///
/// A resource has room for one number. Envoy's rules include those for gRPC, so its number counts for both, and replaces gRPC's.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    pub(crate) for_envoy: u32,
    for_grpc: u32,
}

impl Mark {
    pub(crate) fn unique() -> Self {
        static LAST: AtomicU32 = AtomicU32::new(0);
        // An unmarked resource has 0.
        let for_envoy = LAST.fetch_add(2, Ordering::Relaxed).wrapping_add(2).max(2);
        Self {
            for_envoy,
            for_grpc: for_envoy + 1,
        }
    }

    pub(crate) fn number(self, audience: Audience) -> u32 {
        match audience {
            Audience::Envoy | Audience::EnvoyDecoder => self.for_envoy,
            Audience::Grpc | Audience::GrpcClient => self.for_grpc,
        }
    }

    pub(crate) fn is_set(self, audience: Audience, has_number: impl Fn(u32) -> bool) -> bool {
        has_number(self.for_envoy) || has_number(self.number(audience))
    }
}
