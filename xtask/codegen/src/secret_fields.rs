//! The table in `portolan-core` that leads from each message to its fields with secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use anyhow::{Context, Result, ensure};
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

use crate::rust::{Files, HEADER};

const DATA_SOURCE: &str = "envoy.config.core.v3.DataSource";

/// Fields with secrets that the schema does not mark.
const UNMARKED: &[&str] = &[
    "envoy.config.core.v3.GrpcService.GoogleGrpc.CallCredentials.access_token",
    "envoy.config.core.v3.GrpcService.GoogleGrpc.CallCredentials.google_refresh_token",
    "envoy.config.core.v3.GrpcService.GoogleGrpc.CallCredentials.GoogleIAMCredentials.authorization_token",
    "envoy.config.core.v3.GrpcService.GoogleGrpc.CallCredentials.ServiceAccountJWTAccessCredentials.json_key",
    "envoy.config.trace.v3.LightstepConfig.access_token",
    "envoy.extensions.filters.http.api_key_auth.v3.Credential.key",
    "envoy.extensions.filters.http.aws_lambda.v3.Credentials.secret_access_key",
    "envoy.extensions.filters.http.aws_lambda.v3.Credentials.session_token",
    "envoy.extensions.filters.http.mcp_router.v3.McpRouter.session_signing_key",
    "envoy.extensions.grpc_service.call_credentials.access_token.v3.AccessTokenCredentials.token",
    "envoy.extensions.grpc_service.call_credentials.google_iam.v3.GoogleIamCredentials.authorization_token",
    "envoy.extensions.grpc_service.call_credentials.google_refresh_token.v3.GoogleRefreshTokenCredentials.token",
    "envoy.extensions.grpc_service.call_credentials.service_account_jwt_access.v3.ServiceAccountJwtAccessCredentials.json_key",
];

/// Marked fields whose values grant no access, so that any client may read them.
const HARMLESS: &[&str] = &[
    "envoy.extensions.filters.http.ext_authz.v3.CheckSettings.context_extensions",
    "envoy.extensions.filters.network.redis_proxy.v3.RedisProtocolOptions.Credential.auth_username",
    "envoy.extensions.filters.network.redis_proxy.v3.RedisProtocolOptions.auth_username",
    "envoy.extensions.filters.network.redis_proxy.v3.RedisProxy.downstream_auth_username",
    "envoy.extensions.transport_sockets.tls.v3.PrivateKeyProvider.typed_config",
];

pub(crate) fn generate(pool: &DescriptorPool) -> Result<Files> {
    let secrets = secret_fields(pool)?;
    let messages = messages_with_secrets(pool, &secrets);
    let positions: BTreeMap<_, _> = messages.keys().zip(0_usize..).collect();

    let mut code = HEADER.to_owned();
    code.push_str("\nuse super::secret_fields::Holds::{DataSource, Nested, Text};\n");
    code.push_str("use super::secret_fields::{Message, field, message};\n");
    code.push_str(
        "\n/// The full names of the fields with secrets that the schema does not mark.\n",
    );
    writeln!(
        code,
        "pub const UNMARKED_SECRET_FIELDS: &[&str] = &{UNMARKED:#?};"
    )?;
    code.push_str(
        "\n/// The messages that can have a secret outside of an `Any`, ordered by name.\n",
    );
    code.push_str("pub(super) static MESSAGES: &[Message] = &[\n");
    for (name, message) in &messages {
        writeln!(code, "    message({name:?}, {}, &[", message.is_map_entry())?;
        for field in message.fields() {
            let is_secret = secrets.contains(field.full_name());
            let nested = message_name(&field).and_then(|name| positions.get(&name).copied());
            let holds = match (nested, field.kind()) {
                (Some(position), _) => format!("Nested({position})"),
                (None, _) if !is_secret => continue,
                (None, Kind::String | Kind::Bytes) => "Text".to_owned(),
                (None, _) => {
                    ensure!(
                        message_name(&field).as_deref() == Some(DATA_SOURCE),
                        "list the secret fields inside {} as unmarked, or list it as harmless",
                        field.full_name()
                    );
                    "DataSource".to_owned()
                }
            };
            let (number, name, json_name) = (field.number(), field.name(), field.json_name());
            writeln!(
                code,
                "        field({number}, {name:?}, {json_name:?}, {holds}),"
            )?;
        }
        code.push_str("    ]),\n");
    }
    code.push_str("];\n");
    Ok(Files::from([(
        "secret_table.rs".to_owned(),
        code.into_bytes(),
    )]))
}

/// The full names of the fields with secrets. In a map, only the values are secret.
fn secret_fields(pool: &DescriptorPool) -> Result<BTreeSet<String>> {
    let mark = pool.get_extension_by_name("udpa.annotations.sensitive");
    let mark = mark.context("the schema has no annotation for sensitive fields")?;
    let mut unseen: BTreeSet<_> = UNMARKED.iter().chain(HARMLESS).copied().collect();
    let mut secrets = BTreeSet::new();
    for message in pool.all_messages() {
        for field in message.fields() {
            let name = field.full_name();
            unseen.remove(name);
            let is_marked = field.options().get_extension(&mark).as_bool() == Some(true);
            let is_secret = (is_marked && !HARMLESS.contains(&name)) || UNMARKED.contains(&name);
            if !is_secret {
                continue;
            }
            let secret = match field.kind() {
                Kind::Message(entry) if entry.is_map_entry() => entry.map_entry_value_field(),
                _ => field,
            };
            secrets.insert(secret.full_name().to_owned());
        }
    }
    ensure!(unseen.is_empty(), "the schema has no fields {unseen:?}");
    Ok(secrets)
}

/// The messages that have one of these fields at any depth, by their full names.
fn messages_with_secrets(
    pool: &DescriptorPool,
    secrets: &BTreeSet<String>,
) -> BTreeMap<String, MessageDescriptor> {
    let mut found = BTreeMap::new();
    loop {
        let known = found.len();
        for message in pool.all_messages() {
            let leads_to_secret = message.fields().any(|field| {
                secrets.contains(field.full_name())
                    || message_name(&field).is_some_and(|name| found.contains_key(&name))
            });
            if leads_to_secret {
                found.insert(message.full_name().to_owned(), message);
            }
        }
        if found.len() == known {
            return found;
        }
    }
}

fn message_name(field: &FieldDescriptor) -> Option<String> {
    Some(field.kind().as_message()?.full_name().to_owned())
}
