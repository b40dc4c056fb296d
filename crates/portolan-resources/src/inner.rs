use portolan_core::{Resource, well_known};

/// Reads the name in the body of a resource. `None` if messages of this type have no name, or the body is malformed.
///
/// It should equal the name of the resource, since SotW clients use the name in the body. The bodies of virtual hosts
/// and locality endpoints do not contain the resource name.
#[must_use]
pub fn inner_name(resource: &Resource) -> Option<String> {
    portolan_analysis::internal::inner_name(resource)
}

/// The addresses that a listener binds, such as `tcp 0.0.0.0:8080`. Two listeners with an equal address conflict.
///
/// Addresses with port 0 are left out, since the system chooses a free port. Listeners with `bind_to_port: false` are
/// included, also with port 0: Envoy rejects duplicate addresses for them too. IPv6 addresses have their canonical form.
/// Empty if the resource is not a listener, or if its addresses cannot be read.
#[must_use]
pub fn bound_addresses(listener: &Resource) -> Vec<String> {
    if *listener.type_url() != well_known::LISTENER {
        return Vec::new();
    }
    portolan_analysis::internal::bound_addresses(&listener.body())
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::{CLUSTER, LISTENER, VIRTUAL_HOST};
    use portolan_types::envoy::config::listener::v3::{AdditionalAddress, Listener};
    use prost::Message;

    use super::*;
    use crate::{TypedResource, build};

    #[test]
    fn inner_name_reads_the_body_and_ignores_the_resource_name() {
        let cluster = build::eds_cluster("web").encode_to_vec();
        let keyed = |url| {
            Resource::builder(url, "key", cluster.clone())
                .build()
                .unwrap()
        };
        assert_eq!(inner_name(&keyed(CLUSTER)).as_deref(), Some("web"));
        assert_eq!(inner_name(&keyed(VIRTUAL_HOST)), None);
        let broken = Resource::builder(CLUSTER, "key", &b"\xff"[..]);
        assert_eq!(inner_name(&broken.build().unwrap()), None);
    }

    #[test]
    fn bound_addresses_include_additional_addresses_but_no_free_port() {
        let bound = |listener: &Listener| bound_addresses(&listener.to_resource().build().unwrap());
        let address = |text: &str| {
            let listener = build::http_listener("l", text.parse().unwrap(), "r");
            listener.address
        };
        let mut listener = build::http_listener("l", "[::1]:443".parse().unwrap(), "r");
        listener.additional_addresses = ["10.0.0.1:443", "0.0.0.0:0"]
            .map(|text| AdditionalAddress {
                address: address(text),
                ..AdditionalAddress::default()
            })
            .into();
        assert_eq!(bound(&listener), ["tcp [::1]:443", "tcp 10.0.0.1:443"]);
        listener.bind_to_port = Some(false);
        let unbound = ["tcp [::1]:443", "tcp 10.0.0.1:443", "tcp 0.0.0.0:0"];
        assert_eq!(bound(&listener), unbound);
        let broken = Resource::builder(LISTENER, "l", &b"\xff"[..]);
        assert!(bound_addresses(&broken.build().unwrap()).is_empty());
    }
}
