//! `ipv4_compat` on an additional address. The expected verdicts are those of Envoy 1.40.

use portolan_consistency::schema::Validator;
use portolan_core::well_known::LISTENER;

use crate::world::resource;

const COMPAT: &str = "ipv4_compat: true";
const MAPPED: &str = "::ffff:127.0.0.1";
const PIPE: &str = r#"address { pipe { path: "/run/a" } }"#;

fn socket(ip: &str, fields: &str) -> String {
    format!("address {{ socket_address {{ address: {ip:?} port_value: 80 {fields} }} }}")
}

/// The paths of the violations.
fn violations(first: &str, additional: &str) -> Vec<String> {
    // TCP needs a filter chain, and plain UDP allows none.
    let chains = if first.contains("UDP") {
        ""
    } else {
        "filter_chains {}"
    };
    let fields = format!("{first} additional_addresses {{ {additional} }} {chains}");
    let listener = resource(&LISTENER, "l", &fields);
    let found = Validator::new().validate(LISTENER.as_str(), &listener.body());
    found.iter().map(|found| found.path().to_owned()).collect()
}

#[track_caller]
fn assert_denied(first: &str, additional: &str) {
    let path = "additional_addresses[0].address.socket_address.ipv4_compat";
    assert_eq!(
        violations(first, additional),
        [path],
        "{first} {additional}"
    );
}

#[test]
fn ipv4_compat_on_an_additional_address_needs_a_dual_stack_first_address() {
    for first in ["0.0.0.0", "::1", MAPPED] {
        for additional in ["::", "127.0.0.2", "::ffff:127.0.0.2"] {
            assert_denied(&socket(first, ""), &socket(additional, COMPAT));
            assert!(violations(&socket(first, ""), &socket(additional, "")).is_empty());
        }
    }
}

#[test]
fn a_dual_stack_first_address_allows_ipv4_compat_on_an_ipv4_address() {
    for first in [socket("::", ""), socket(MAPPED, COMPAT), PIPE.to_owned()] {
        for additional in ["127.0.0.2", "::ffff:127.0.0.2"] {
            let found = violations(&first, &socket(additional, COMPAT));
            assert!(found.is_empty(), "{first} {additional}: {found:?}");
        }
    }
}

#[test]
fn ipv4_compat_that_crashes_a_tcp_listener_is_denied() {
    for first in [socket(MAPPED, COMPAT), PIPE.to_owned()] {
        assert_denied(&first, &socket("::1", COMPAT));
    }
    let udp = format!("{COMPAT} protocol: UDP");
    assert!(violations(&socket(MAPPED, &udp), &socket("::1", &udp)).is_empty());
}
