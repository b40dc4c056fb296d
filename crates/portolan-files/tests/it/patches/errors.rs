//! Bad patches get the path, the cause and the remedy.

use std::thread;

use portolan_files::{FieldsExt, Reader, json, typed_config};
use portolan_resources::build;
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::Secret;

use super::{EXTENSIONS, assert_error, cluster, error_of};

#[test]
fn an_unknown_field_is_an_error_with_the_path_and_the_likely_field() {
    let cause =
        r#"envoy.type.v3.Percent has no field "valeu" in Envoy 1.40; did you mean "value"?"#;
    let path = "Cluster at common_lb_config.healthy_panic_threshold";
    let yaml = "common_lb_config:\n  healthy_panic_threshold: { valeu: 0 }";
    assert_eq!(
        error_of(cluster().with_yaml(yaml)),
        format!("{path} (line 2, column 30): {cause}")
    );
    let fields = json!({ "common_lb_config": { "healthy_panic_threshold": { "valeu": 0 } } });
    assert_eq!(
        error_of(cluster().with_fields(fields)),
        format!("{path}: {cause}")
    );
}

#[test]
fn a_wrong_value_is_an_error_with_the_place_of_the_call() {
    let (result, line) = (cluster().with_yaml("connect_timeout: 2m"), line!());
    let error: Box<dyn std::error::Error + Send + Sync> = result.unwrap_err().into();
    let text = error.to_string();
    assert!(text.starts_with(&format!("{}:{line}:", file!())), "{text}");
    let cause = r#"at connect_timeout (line 1, column 18): must be a duration in seconds, such as 0.5s, and is "2m""#;
    assert!(text.ends_with(cause), "{text}");
}

#[test]
fn the_path_leads_through_lists_and_packed_messages_to_the_first_error() {
    let proxy = format!("{EXTENSIONS}.filters.network.tcp_proxy.v3.TcpProxy");
    let fields = json!({ "filter_chains": [
        {},
        { "filters": [{ "typed_config": { "@type": proxy, "max_connect_attempts": -1 } }] },
        { "name": 1 },
    ]});
    assert_eq!(
        error_of(Listener::default().with_fields(fields)),
        "Listener at filter_chains[1].filters[0].typed_config.max_connect_attempts: must be an integer from 0 to 4294967295, and is -1"
    );
}

#[test]
fn a_field_at_the_wrong_level_gets_its_place() {
    assert_error(
        build::prefix_route("/", "web").with_yaml("idle_timeout: 1s"),
        &[r#"it belongs in "route""#],
    );
    assert_error(
        build::tcp_proxy("db", "db").with_yaml("idle_timeout: 1s"),
        &[r#"it belongs in "typed_config""#],
    );
    let typed = format!("'@type': {EXTENSIONS}.filters.network.echo.v3.Echo");
    assert_error(
        build::tcp_proxy("db", "db").with_yaml(&typed),
        &["names another type", r#"it belongs in "typed_config""#],
    );
}

#[test]
fn a_patch_for_another_receiver_names_the_right_one() {
    assert_error(
        build::http_connection_manager("routes").with_yaml("typed_config: { server_name: a }"),
        &["leave that level out"],
    );
    assert_error(
        Listener::default().with_yaml("stream_idle_timeout: 1s"),
        &["patch the connection manager"],
    );
    assert_error(
        typed_config("- name: a\n  typed_config: { b: 1 }"),
        &["only the content of"],
    );
}

#[test]
fn a_pasted_filter_gets_the_hint_about_its_level_whichever_key_is_first() {
    for yaml in [
        "name: a\ntyped_config: {}",
        "disabled: true\ntypedConfig: {}",
    ] {
        assert_error(
            build::http_connection_manager("routes").with_yaml(yaml),
            &["leave that level out"],
        );
    }
}

#[test]
fn the_hint_for_a_pasted_filter_depends_on_its_type() {
    let manager = "network.http_connection_manager.v3.HttpConnectionManager";
    for (name, hint) in [
        (manager, "leave that level out"),
        ("http.cors.v3.Cors", "http_filters"),
    ] {
        let yaml = format!("name: a\ntyped_config: {{ '@type': {EXTENSIONS}.filters.{name} }}");
        assert_error(
            build::http_connection_manager("routes").with_yaml(&yaml),
            &[hint],
        );
    }
}

#[test]
fn a_misspelled_key_keeps_its_hint_beside_a_stray_typed_config() {
    assert_error(
        build::http_connection_manager("routes").with_yaml("stat_prefx: a\ntyped_config: {}"),
        &["did you mean \"stat_prefix\""],
    );
}

#[test]
fn only_a_blank_message_gets_the_proposal_of_braces() {
    assert_error(cluster().with_yaml("outlier_detection:"), &["`{}`"]);
    for yaml in [
        "connect_timeout:",
        "max_requests_per_connection:",
        "name:",
        "health_checks:",
    ] {
        assert_error(cluster().with_yaml(yaml), &["write one, or `null`"]);
    }
}

#[test]
fn the_hint_for_a_second_validation_context_keeps_the_ca() {
    let tls = || build::upstream_tls("web.example", "roots");
    let depth = "common_tls_context: { validation_context: { max_verify_depth: 3 } }";
    assert_error(
        tls().with_yaml(depth),
        &["write combined_validation_context"],
    );
    let as_hinted = "common_tls_context: { validation_context_sds_secret_config: null, combined_validation_context: {
        default_validation_context: {}, validation_context_sds_secret_config: { name: roots } } }";
    assert_error(
        tls().with_yaml(as_hinted).unwrap().with_yaml(depth),
        &["patch combined_validation_context.default_validation_context"],
    );
}

#[test]
fn a_slip_in_the_form_gets_its_remedy() {
    for (yaml, remedy) in [
        ("@type: a", "put the text in quotes"),
        ("name: %NAME%", "put the text in quotes"),
        ("name: !secret", "put the text in quotes"),
        ("name: !secret word", "put the text in quotes"),
        ("name: a\n    lb_policy: MAGLEV", "equal indentation"),
        ("connect_timeout:2s", "a space after each colon"),
        ("connect_timeout: { secs: 2 }", "such as 0.5s"),
        ("connect_timeout: { seconds: }", "has no value"),
        (
            "eds_cluster_config.service_name: a",
            r#"an object under "eds_cluster_config""#,
        ),
        (
            "common_lb_config: { healthy_panic_threshold: 0 }",
            "its fields are value",
        ),
    ] {
        assert_error(cluster().with_yaml(yaml), &[remedy]);
    }
    assert_error(cluster().with_fields(json!("name: a")), &["`with_yaml`"]);
}

#[test]
fn a_patch_that_would_lose_a_part_of_its_text_is_an_error() {
    for (yaml, cause) in [
        ("- name: a", "must be an object, and is a list"),
        ("null", "must be an object, and is null"),
        (
            "name: a\n---\nname: b",
            "(line 3, column 1): a second document",
        ),
        ("name: a\nname: b", "(line 2, column 1): duplicate key"),
        (
            "{ lb_policy: null, lbPolicy: MAGLEV }",
            "lb_policy is set twice",
        ),
        ("{ type: EDS, cluster_type: {} }", "exclude each other"),
        ("name: [a", "(line 1, column"),
        ("lb_policy: FASTEST", "use one of ROUND_ROBIN"),
        ("outlier_detection: { '@type': a/b }", "names another type"),
    ] {
        assert_error(cluster().with_yaml(yaml), &[cause]);
    }
}

#[test]
fn each_warning_of_the_reader_is_an_error() {
    for (yaml, cause) in [
        ("health_checks: [null]", "cannot be null"),
        ("name: \"a\\_b\"", "as a space"),
        (
            "metadata: { filter_metadata: { a: { b: !!str 1 } } }",
            "despite `!!str`",
        ),
        (
            "metadata: { filter_metadata: { <<: { a: {} } } }",
            "merges nothing",
        ),
        (
            "transport_socket: { typed_config: { '@type': a/shop.Own } }",
            "TypedStruct",
        ),
    ] {
        assert_error(cluster().with_yaml(yaml), &[cause]);
    }
}

#[test]
fn a_wrong_type_is_an_error_with_the_remedy() {
    let fault = "filters.http.fault.v3";
    for (yaml, cause) in [
        (
            format!("'@type': {EXTENSIONS}.{fault}.HttpFault"),
            "did you mean",
        ),
        (
            format!("'@type': envoy.extensions.{fault}.HTTPFault"),
            "must start with type.googleapis.com/",
        ),
        (
            format!("name: a\ntyped_config: {{ '@type': {EXTENSIONS}.{fault}.HTTPFault }}"),
            "only the content of",
        ),
        ("'@type': null".to_owned(), "must be a type URL"),
        ("abort: {}".to_owned(), "an object with `@type`"),
        ("{}".to_owned(), "an object with `@type`"),
        (String::new(), "an object with `@type`"),
    ] {
        assert_error(typed_config(&yaml), &[cause]);
    }
}

#[test]
fn no_error_suggests_a_flag_of_the_command() {
    for error in [
        error_of(cluster().with_yaml("entirely_new: 1")),
        error_of(typed_config(&format!(
            "'@type': {EXTENSIONS}.filters.http.fault.v3.Entirely"
        ))),
        error_of(typed_config("'@type': type.googleapis.com/shop.Own")),
    ] {
        assert!(!error.contains("--"), "{error}");
    }
}

#[test]
fn no_error_quotes_a_secret() {
    const SECRET: &str = "hunter2";
    for yaml in [
        format!("tls_certificate: {{ private_key: {SECRET} }}"),
        format!("tls_certificate: {{ private_key: {{ inline_bytes: '{SECRET}!' }} }}"),
        format!("tls_certificate: {{ private_key: {{ {SECRET}: 1 }} }}"),
        format!("tls_certificate: {{ password:{SECRET} }}"),
        format!("tls_certificate: {{ private_key: {{ '@type': {SECRET} }} }}"),
        format!("tls_certificate: {{ private_key: {{ inline_string: '{SECRET} }}"),
        format!("generic_secret: {{ secrets: {{ key:{SECRET} }} }}"),
    ] {
        let error = error_of(Secret::default().with_yaml(&yaml));
        assert!(!error.contains(SECRET), "{error}");
    }
}

#[test]
fn the_placeholder_of_a_config_dump_is_an_error() {
    assert_error(
        Secret::default().with_yaml("generic_secret: { secret: { inline_string: '[redacted]' } }"),
        &["at generic_secret.secret", "put the secret back"],
    );
}

/// Metadata with this many objects in each other, which is valid as JSON and as YAML.
fn nested(levels: usize) -> serde_json::Value {
    let mut inner = json!(1);
    for _ in 0..levels {
        inner = serde_json::Map::from_iter([("a".to_owned(), inner)]).into();
    }
    json!({ "metadata": { "filter_metadata": inner } })
}

#[test]
fn deep_nesting_is_an_error_also_on_a_small_stack() {
    let check = || {
        for levels in [20, 45, 46, 47, Reader::MAX_DEPTH - 2, Reader::MAX_DEPTH] {
            let fields = nested(levels);
            let of_yaml = cluster().with_yaml(&fields.to_string());
            for result in [cluster().with_fields(fields), of_yaml] {
                match levels {
                    20 => assert!(result.unwrap().metadata.is_some()),
                    Reader::MAX_DEPTH => assert_error(result, &["limit of 200 nested"]),
                    _ => assert_error(result, &["recursion limit"]),
                }
            }
        }
    };
    let small = thread::Builder::new().stack_size(1024 * 1024);
    small.spawn(check).unwrap().join().unwrap();
}

#[test]
fn a_large_patch_is_an_error() {
    let text = " ".repeat(Reader::MAX_BYTES + 1);
    assert_error(cluster().with_yaml(&text), &["limit of 67108864 bytes"]);
    assert_error(
        cluster().with_fields(json!({ "name": text })),
        &["limit of 67108864 bytes"],
    );
}

#[test]
fn an_error_is_short() {
    let long = "x".repeat(100_000);
    let fields = json!({ "typed_extension_protocol_options": { &long: { "@type": long } } });
    assert!(error_of(cluster().with_fields(fields)).len() < 1_000);
}
