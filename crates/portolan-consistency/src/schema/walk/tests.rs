use portolan_core::{Resource, TypeUrl, well_known};
use portolan_resources::build::ClusterExt;
use portolan_resources::{TypedResource, build};
use proptest::prelude::*;

use super::*;
use crate::schema::typed_structs::validate;

/// Messages without violations.
fn valid_messages() -> Vec<(TypeUrl, Vec<u8>)> {
    fn encoded<R: TypedResource>(message: &R) -> (TypeUrl, Vec<u8>) {
        (R::TYPE_URL, message.encode_to_vec())
    }
    let address = ([10, 0, 0, 1], 80).into();
    let routes = [build::prefix_route("/", "web")];
    let hosts = [build::virtual_host("all", ["*"], routes)];
    // Three of at most five response codes, then the number of redirects. Encoded twice in a row, the message has six
    // codes that are not adjacent.
    let redirects =
        TypeUrl::from("type.googleapis.com/envoy.config.route.v3.InternalRedirectPolicy");
    vec![
        (redirects, b"\x12\x03\x01\x02\x03\x0a\x00".to_vec()),
        encoded(&build::eds_cluster("web").with_http2()),
        encoded(&build::static_cluster("web", [address, address])),
        encoded(&build::http_listener("ingress", address, "routes")),
        encoded(&build::route_configuration("routes", hosts)),
    ]
}

proptest! {
    /// The messages are unchanged, encoded twice in a row, or damaged.
    #[test]
    fn the_quick_pass_finds_the_same_violations_as_the_thorough_pass(
        which in 0..5_usize,
        times in 1..3_usize,
        damage in prop::collection::vec((any::<prop::sample::Index>(), 0..64_u8), 0..3),
    ) {
        let (url, bytes) = &valid_messages()[which];
        let mut bytes = bytes.repeat(times);
        for (at, byte) in damage {
            *at.get_mut(&mut bytes) = byte;
        }
        let validator = Validator::new();
        let mut thorough = Walk {
            validator: &validator,
            audience: Audience::Envoy,
            pass: Pass::Thorough,
            found: Vec::new(),
            warnings: None,
        };
        let plan = message_of(url.as_str()).expect("the type is in the schema");
        thorough.message(plan, &bytes, &Location::START);
        prop_assert_eq!(walk(&validator, Audience::Envoy, url.as_str(), &bytes, false), thorough.found);
    }

    /// Several route configurations take hosts from a few, of which some are damaged, or have the domain of another one.
    #[test]
    fn skipping_known_hosts_finds_the_same_violations(
        damage in prop::collection::vec((0..40_usize, any::<prop::sample::Index>(), 0..64_u8), 0..3),
        selections in prop::collection::vec((0..10_usize, prop::option::of(0..40_usize)), 1..6),
    ) {
        let mut hosts = Vec::new();
        for number in 0..40 {
            let name = format!("service-{number}.namespace.example.org");
            let host = build::virtual_host(&name, [&name], [build::prefix_route("/", &name)]);
            hosts.push(prost::Message::encode_to_vec(&build::route_configuration("", [host])));
        }
        for (host, at, byte) in damage {
            *at.get_mut(&mut hosts[host]) = byte;
        }
        let validator = Validator::new();
        let mark = crate::schema::Mark::unique();
        let mut resources = Vec::new();
        for (first, further) in selections {
            let mut body = b"\x0a\x01r".to_vec();
            for host in (first..first + 30).chain(further) {
                body.extend(&hosts[host]);
            }
            let resource = Resource::builder(well_known::ROUTE, "r", body.clone()).build().unwrap();
            let expected = validate(&validator, Audience::Envoy, well_known::ROUTE.as_str(), &body, true);
            prop_assert_eq!(validator.of_resource(&resource, Audience::Envoy, mark), expected);
            prop_assert!(portolan_core::internal::Composed::if_divided(&resource).is_some());
            // The results last as long as a resource has the host.
            resources.push(resource);
        }
    }
}
