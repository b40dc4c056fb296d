//! The listeners of xDS-enabled gRPC servers. There is one for each address, so they come and go like endpoints.
//!
//! A denial of their loss would also withhold the listeners of the next deployment, but not its endpoints. Each call would then fail.
//! The loss of *all* servers counts like any other, because it usually comes from a registry that returned an empty list.

use portolan_core::internal::GRPC_SERVER_PREFIX;
use portolan_core::well_known::LISTENER;
use portolan_core::{ResourceSet, TypeUrl};

use crate::report::difference::Difference;

/// The resources that a count includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counted {
    All,
    WithoutGrpcServers,
}

impl Counted {
    pub(crate) fn includes(self, type_url: &TypeUrl, name: &str) -> bool {
        self == Self::All || !is_server_listener(type_url, name)
    }
}

pub(crate) fn is_server_listener(type_url: &TypeUrl, name: &str) -> bool {
    *type_url == LISTENER && name.starts_with(GRPC_SERVER_PREFIX)
}

/// The number of resources in a set of this type, without the listeners of gRPC servers.
pub(crate) fn count_others(type_url: &TypeUrl, set: &ResourceSet) -> usize {
    if *type_url != LISTENER {
        return set.len();
    }
    set.len() - set.starting_with(GRPC_SERVER_PREFIX).count()
}

/// Whether the group had server listeners, and none is left.
pub(crate) fn are_all_lost(difference: &Difference) -> bool {
    let Some((before, _)) = &difference.before else {
        return false;
    };
    let after = &difference.after;
    if difference.type_url != LISTENER || after.starting_with(GRPC_SERVER_PREFIX).next().is_some() {
        return false;
    }
    let mut servers = before.starting_with(GRPC_SERVER_PREFIX).peekable();
    // A server keeps its listener while the name is pending.
    servers.peek().is_some() && servers.all(|server| !after.is_pending(server.name()))
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use portolan_core::well_known::CLUSTER;
    use portolan_core::{Resource, Snapshot};

    use super::*;
    use crate::{DeletionId, MassDeletion, MassDeletionGuard, Proposal};

    #[derive(Clone, Debug)]
    struct Group {
        servers: Range<usize>,
        others: Range<usize>,
        clusters: Range<usize>,
    }

    fn group(servers: Range<usize>, others: Range<usize>) -> Group {
        Group {
            servers,
            others,
            clusters: 0..1,
        }
    }

    impl Group {
        fn without_clusters(self) -> Self {
            Self {
                clusters: 0..0,
                ..self
            }
        }

        fn snapshot(self) -> Snapshot {
            let mut builder = Snapshot::builder();
            let mut add = |type_url: TypeUrl, name: String| {
                let resource = Resource::builder(type_url, name, Vec::<u8>::new());
                builder.insert(resource).unwrap();
            };
            for server in self.servers {
                add(LISTENER, format!("{GRPC_SERVER_PREFIX}10.0.0.{server}:80"));
            }
            for other in self.others {
                add(LISTENER, format!("web-{other}"));
            }
            for cluster in self.clusters {
                add(CLUSTER, format!("cluster-{cluster}"));
            }
            builder.build()
        }
    }

    fn denial(old: Group, new: Group) -> Option<(MassDeletion, DeletionId)> {
        let old = old.snapshot();
        let new = new.snapshot();
        let proposal = Proposal::new(&"mesh", Some(&old), &new);
        let (error, id) = MassDeletionGuard::default().denial(&proposal)?;
        let deletion = error.reason().downcast_ref::<MassDeletion>().unwrap();
        Some((deletion.clone(), id))
    }

    #[test]
    fn grpc_servers_can_be_scaled_down_and_replaced() {
        for others in [0..0, 0..1, 0..5] {
            for servers in [0..4, 12..16, 12..24] {
                let next = group(servers, others.clone());
                let denied = denial(group(0..12, others.clone()), next.clone());
                assert!(denied.is_none(), "{next:?}");
            }
        }
        assert!(denial(group(0..12, 0..4), group(0..1, 0..2)).is_none());
    }

    #[test]
    fn losing_all_grpc_servers_is_denied_although_other_listeners_remain() {
        for others in [0..4, 0..3] {
            let (deletion, _) = denial(group(0..12, 0..4), group(0..0, others)).unwrap();
            assert!(deletion.to_string().contains("10.0.0.0:80"), "{deletion}");
        }
    }

    #[test]
    fn the_floor_and_the_percentage_apply_to_the_loss_of_all_grpc_servers() {
        assert!(denial(group(0..8, 0..1), group(0..0, 0..1)).is_none());
        assert!(denial(group(0..9, 0..1), group(0..0, 0..1)).is_some());
        assert!(denial(group(0..12, 0..12), group(0..0, 0..12)).is_none());
    }

    #[test]
    fn many_grpc_servers_do_not_hide_the_loss_of_the_other_listeners() {
        let (deletion, _) = denial(group(0..40, 0..3), group(0..4, 0..1)).unwrap();
        let expected = "38 of 43 envoy.config.listener.v3.Listener (web-1, web-2, …)";
        assert!(deletion.to_string().contains(expected), "{deletion}");
    }

    #[test]
    fn a_loss_of_at_most_half_of_all_listeners_is_allowed() {
        assert!(denial(group(0..20, 0..12), group(0..20, 0..0)).is_none());
    }

    #[test]
    fn deleting_the_last_listener_is_denied_also_for_a_grpc_server() {
        for servers in [0..1, 0..12] {
            let (deletion, _) = denial(group(servers, 0..0), group(0..0, 0..0)).unwrap();
            assert!(deletion.to_string().contains("10.0.0.0:80"), "{deletion}");
        }
    }

    #[test]
    fn a_confirmation_stays_valid_while_grpc_servers_leave() {
        let id = |servers, others| {
            let next = group(servers, others).without_clusters();
            denial(group(0..12, 0..2), next).unwrap().1
        };
        assert_eq!(id(0..12, 0..2), id(0..11, 0..2));
        assert_eq!(id(0..12, 0..2), id(20..22, 0..2));
        assert_ne!(id(0..12, 0..2), id(0..0, 0..2));
        assert_ne!(id(0..12, 0..2), id(0..12, 0..1));
    }

    #[test]
    fn a_confirmation_of_another_deletion_does_not_cover_the_last_listener() {
        let id = |servers| {
            let next = group(servers, 0..0).without_clusters();
            denial(group(0..12, 0..0), next).unwrap().1
        };
        assert_ne!(id(0..1), id(0..0));
    }
}
