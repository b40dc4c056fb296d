//! Keys in fields that the schema does not mark, and the decision whether a message has a secret.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use portolan_files::{Printer, Reader};
use portolan_types::Any;
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde_json::{Value, json};

const TLS: &str = "envoy.extensions.transport_sockets.tls.v3.TlsCertificate";
const JWT: &str = "envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication";
const BASIC_AUTH: &str = "envoy.extensions.filters.http.basic_auth.v3.BasicAuth";
const ENDPOINTS: &str = "envoy.config.endpoint.v3.ClusterLoadAssignment";

const SECRET: &str = "c2VjcmV0IGtleQ";
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";

fn pem() -> String {
    format!("-----BEGIN PRIVATE KEY-----\n{SECRET}\n-----END PRIVATE KEY-----\n")
}

/// An Ed25519 key in PKCS #8.
fn der() -> Vec<u8> {
    let head = [48, 46, 2, 1, 0, 48, 5, 6, 3, 43, 101, 112, 4, 34, 4, 32];
    [&head, format!("{SECRET:32}").as_bytes()].concat()
}

fn key_set() -> Value {
    json!({ "keys": [{ "kty": "oct", "k": SECRET }] })
}

fn typed(name: &str, mut fields: Value) -> Value {
    fields["@type"] = format!("type.googleapis.com/{name}").into();
    fields
}

fn typed_struct(name: &str, fields: Value) -> Value {
    let type_url = format!("type.googleapis.com/{name}");
    let fields = json!({ "type_url": type_url, "value": fields });
    typed("xds.type.v3.TypedStruct", fields)
}

fn endpoints_with(metadata: Value) -> Value {
    let endpoint = json!({ "metadata": { "filter_metadata": { "acme": metadata } } });
    let fields = json!({ "endpoints": [{ "lb_endpoints": [endpoint] }] });
    typed(ENDPOINTS, fields)
}

fn encoded(messages: impl IntoIterator<Item = Value>) -> Vec<(Value, Any)> {
    let pool = DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET).unwrap();
    let encode = |json: Value| {
        let any = pool.get_message_by_name("google.protobuf.Any").unwrap();
        let any = DynamicMessage::deserialize(any, &json).unwrap();
        (json, any.transcode_to().unwrap())
    };
    messages.into_iter().map(encode).collect()
}

#[track_caller]
fn assert_hidden(messages: impl IntoIterator<Item = Value>) {
    let forms = [
        SECRET.to_owned(),
        STANDARD.encode(pem()),
        STANDARD.encode(der()),
        STANDARD.encode(key_set().to_string()),
    ];
    for (json, Any { type_url, value }) in encoded(messages) {
        assert!(Printer::new().has_secret(&type_url, &value), "{json}");
        let shown = Printer::new().redacted(&type_url, &value).value;
        let shown = String::from_utf8_lossy(&shown);
        assert!(!forms.iter().any(|form| shown.contains(form)), "{shown}");
    }
}

#[test]
fn a_private_key_is_hidden_in_any_field_and_format() {
    let chain = |source| typed(TLS, json!({ "certificate_chain": source }));
    assert_hidden([
        chain(json!({ "inline_string": format!("{CERTIFICATE}{}", pem()) })),
        chain(json!({ "inline_bytes": STANDARD.encode(pem()) })),
        chain(json!({ "inline_bytes": STANDARD.encode(der()) })),
        chain(json!({ "inline_string": STANDARD.encode(pem()) })),
        chain(json!({ "filename": pem() })),
        typed(TLS, json!({ "private_key": { "filename": pem() } })),
        typed_struct("acme.Signer", json!({ "key": STANDARD.encode(pem()) })),
        endpoints_with(json!({ "key": pem() })),
        endpoints_with(json!({ "key": STANDARD.encode(der()) })),
        endpoints_with(json!({ pem(): true })),
    ]);
}

#[test]
fn a_private_key_in_the_base64_for_urls_is_a_secret() {
    let mut key = der();
    key[16..].fill(0xfb);
    let key = URL_SAFE_NO_PAD.encode(key);
    assert!(key.contains(['-', '_']));
    let (_, any) = encoded([endpoints_with(json!({ "key": key }))]).remove(0);
    assert!(Printer::new().has_secret(&any.type_url, &any.value));
    assert!(
        !Printer::new()
            .json(&any.type_url, &any.value)
            .to_string()
            .contains(&key)
    );
}

#[test]
fn the_certificate_beside_a_private_key_is_shown() {
    let chain = json!({ "inline_string": format!("{CERTIFICATE}{}", pem()) });
    let (_, any) = encoded([typed(TLS, json!({ "certificate_chain": chain }))]).remove(0);
    let shown = Printer::new().json(&any.type_url, &any.value);
    assert_eq!(
        shown["certificate_chain"]["inline_string"],
        format!("{CERTIFICATE}[redacted]\n")
    );
}

#[test]
fn a_symmetric_key_of_a_key_set_is_hidden() {
    let jwt = |source| json!({ "providers": { "p": { "local_jwks": source } } });
    let bytes = json!({ "inline_bytes": STANDARD.encode(key_set().to_string()) });
    assert_hidden([
        typed(JWT, jwt(json!({ "inline_string": key_set().to_string() }))),
        typed(JWT, jwt(bytes.clone())),
        typed_struct(JWT, jwt(bytes.clone())),
        typed_struct("acme.Jwt", jwt(bytes)),
        typed_struct("acme.Jwt", key_set()),
        endpoints_with(key_set()),
    ]);
}

#[test]
fn a_sensitive_field_beside_unknown_fields_and_values_is_a_secret() {
    let users = json!({ "users": { "inlineString": SECRET }, "newer": true });
    let filters =
        |config| json!({ "http_filters": [{ "typed_config": config }], "codec_type": "NEWER" });
    let manager =
        "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";
    let generic = "envoy.extensions.transport_sockets.tls.v3.GenericSecret";
    let provider = json!({ "typed_config": typed_struct("acme.Hsm", json!({ "pin": SECRET })) });
    assert_hidden([
        typed_struct(BASIC_AUTH, users.clone()),
        typed_struct(manager, filters(typed(BASIC_AUTH, users.clone()))),
        typed_struct(manager, filters(typed_struct(BASIC_AUTH, users))),
        typed_struct(
            generic,
            json!({ "secrets": { "filename": { "inline_string": SECRET } }, "newer": 1 }),
        ),
        typed(TLS, json!({ "private_key_provider": provider })),
    ]);
}

#[test]
fn a_private_key_in_an_unknown_message_or_field_is_a_secret() {
    let has_secret = |name: &str, text: &str| {
        let field = [&[0xfa, 0xff, 0x0f, text.len() as u8], text.as_bytes()].concat();
        Printer::new().has_secret(&format!("type.googleapis.com/{name}"), &field)
    };
    for name in ["acme.Unknown", TLS, ENDPOINTS] {
        assert!(has_secret(name, &pem()), "{name}");
        assert!(!has_secret(name, CERTIFICATE), "{name}");
    }
}

#[test]
fn paths_public_keys_and_the_text_redacted_are_no_secrets() {
    let header = json!({ "header": { "key": "x-user", "value": "[redacted]" } });
    let public = json!({ "keys": [{ "kty": "RSA", "n": "AAAA", "e": "AQAB" }] });
    let jwks = json!({ "local_jwks": { "inline_string": public.to_string() } });
    for (json, any) in encoded([
        typed(
            "envoy.config.route.v3.RouteConfiguration",
            json!({ "request_headers_to_add": [header] }),
        ),
        typed(JWT, json!({ "providers": { "p": jwks } })),
        typed(TLS, json!({ "private_key": { "filename": "tls.key" } })),
        typed_struct(
            BASIC_AUTH,
            json!({ "users": { "environmentVariable": "USERS" }, "newer": "a" }),
        ),
        typed_struct("acme.Unknown", json!({ "a": CERTIFICATE })),
        endpoints_with(json!({ "hash": "0123456789abcdef".repeat(4), "keys": public })),
    ]) {
        assert!(
            !Printer::new().has_secret(&any.type_url, &any.value),
            "{json}"
        );
    }
}

#[test]
fn the_error_for_a_misplaced_private_key_does_not_quote_it() {
    let secret = "envoy.extensions.transport_sockets.tls.v3.Secret";
    let file = typed(secret, json!({ "name": "s", pem(): true })).to_string();
    let errors = crate::errors(&Reader::new(), file.as_bytes()).concat();
    assert!(
        errors.contains("[redacted]") && !errors.contains(SECRET),
        "{errors}"
    );
}
