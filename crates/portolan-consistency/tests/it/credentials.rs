//! The password files and certificates that Envoy rejects.

use portolan_consistency::schema::Validator;
use portolan_consistency::{Checks, Finding, FindingKind, Severity};
use portolan_core::well_known::{EXTENSION_CONFIG, LISTENER, SECRET};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};

use crate::world::{resource, snapshot};

#[test]
fn a_problem_in_the_users_names_a_line_and_quotes_nothing() {
    const ANN: &str = "ann:{SHA}c2VjcmV0c2VjcmV0c2VjcmV0MTI=";
    for (users, expected) in [
        (format!("# staff\n\n{ANN}\n"), None),
        ("[redacted]".to_owned(), None),
        (
            "ann:$apr1$c2VjcmV0".to_owned(),
            Some("line 1 has no {SHA} hash"),
        ),
        (
            format!("#\r\n{ANN}\r\n"),
            Some("line 2 ends with a carriage return"),
        ),
        (
            format!("{ANN}\n\n{ANN}"),
            Some("line 3 repeats the user of line 1"),
        ),
    ] {
        let filter = format!(
            "typed_config {{ [@ext.filters.http.basic_auth.v3.BasicAuth] {{ users {{ inline_string: {users:?} }} }} }}"
        );
        let body = resource(&EXTENSION_CONFIG, "auth", &filter).body();
        let found = Validator::new().validate(EXTENSION_CONFIG.as_str(), &body);
        assert_eq!(found.len(), usize::from(expected.is_some()), "{found:?}");
        for (violation, start) in found.iter().zip(expected) {
            let says = violation.says();
            assert!(
                says.starts_with(start) && !says.contains("c2Vj") && !says.contains("ann"),
                "{says}"
            );
        }
    }
}

#[test]
fn a_certificate_without_names_is_an_error_in_a_listener_and_a_warning_in_a_secret() {
    for (names, expected) in [
        (vec![], &[Severity::Error, Severity::Warning][..]),
        (vec!["a.example".to_owned()], &[]),
    ] {
        let key = KeyPair::generate().unwrap();
        let mut parameters = CertificateParams::new(names).unwrap();
        parameters.distinguished_name = DistinguishedName::new();
        let chain = parameters.self_signed(&key).unwrap().pem();
        let key = key.serialize_pem();
        let pair = format!(
            "{{ certificate_chain {{ inline_string: {chain:?} }} private_key {{ inline_string: {key:?} }} }}"
        );
        let tls = format!(
            "[@ext.transport_sockets.tls.v3.DownstreamTlsContext] {{ common_tls_context {{ tls_certificates {pair} }} }}"
        );
        let listener = format!(
            r#"address {{ pipe {{ path: "/in" }} }} filter_chains {{ transport_socket {{ name: "tls" typed_config {{ {tls} }} }} }}"#
        );
        let report = Checks::default().check(&snapshot([
            resource(&LISTENER, "in", &listener),
            resource(&SECRET, "own", &format!("tls_certificate {pair}")),
        ]));
        let findings = report
            .findings()
            .iter()
            .filter(|finding| finding.kind() == FindingKind::Structure);
        assert_eq!(
            Vec::from_iter(findings.map(Finding::severity)),
            expected,
            "{report}"
        );
    }
}
