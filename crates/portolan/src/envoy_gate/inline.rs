//! Puts the resources that clusters and listeners would discover into them, at any depth.

use std::sync::LazyLock;

use portolan_core::internal::field_numbers::typed_struct;
use portolan_core::internal::protobuf;
use portolan_core::well_known::EXTENSION_CONFIG;
use portolan_resources::build;
use portolan_types::Any;
use portolan_types::envoy::config::core::v3::config_source::ConfigSourceSpecifier;
use portolan_types::envoy::config::core::v3::{
    ConfigSource, ExtensionConfigSource, TypedExtensionConfig,
};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::Rds;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::SdsSecretConfig;
use prost::{Message, Name};
use prost_reflect::{
    DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage as _, Value,
};

use super::EnvoyGateError;
use super::fold::{ADS, Fold, Key};

/// The maximum number of messages in each other.
const MAX_DEPTH: usize = 100;

const TYPED_STRUCTS: [&str; 2] = ["xds.type.v3.TypedStruct", "udpa.type.v1.TypedStruct"];

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET);
    pool.expect("the committed schema decodes")
});

/// Resolves the references in a cluster or a listener.
pub(super) struct Inliner<'f, 's> {
    pub(super) fold: &'f mut Fold<'s>,
    /// Whether the references are in a cluster. Envoy loads clusters before it has an aggregated stream, and crashes if
    /// their secrets or filters come from it.
    pub(super) in_cluster: bool,
    /// The extension configurations around the current message, which can refer to themselves.
    pub(super) open: Vec<Key>,
}

impl Inliner<'_, '_> {
    /// Resolves all references in a message.
    pub(super) fn inline<M: Message + Name + Default>(
        &mut self,
        message: &mut M,
    ) -> Result<(), EnvoyGateError> {
        let descriptor = described::<M>();
        if let Ok(mut dynamic) = DynamicMessage::decode(descriptor, &*message.encode_to_vec()) {
            self.message(&mut dynamic, 0)?;
            if let Ok(inlined) = dynamic.transcode_to() {
                *message = inlined;
            }
        }
        Ok(())
    }

    fn message(
        &mut self,
        message: &mut DynamicMessage,
        depth: usize,
    ) -> Result<(), EnvoyGateError> {
        if depth > MAX_DEPTH {
            return Ok(());
        }
        let opened = self.open.len();
        let name = message.descriptor().full_name().to_owned();
        if name == SdsSecretConfig::full_name() {
            self.secret(message);
        } else if let Some(rds) = field::<Rds>(message, "rds") {
            if let Some(table) = self.fold.table(&rds.route_config_name)? {
                message.set_field_by_name("route_config", Value::Message(reflected(&table)));
            }
        } else if let Some(source) = field::<ExtensionConfigSource>(message, "config_discovery") {
            self.extension(message, source)?;
        }
        for (_, value) in message.fields_mut() {
            self.value(value, depth + 1)?;
        }
        self.open.truncate(opened);
        Ok(())
    }

    fn value(&mut self, value: &mut Value, depth: usize) -> Result<(), EnvoyGateError> {
        match value {
            Value::Message(message)
                if message.descriptor().full_name() == "google.protobuf.Any" =>
            {
                self.any(message, depth)
            }
            Value::Message(message) => self.message(message, depth),
            Value::List(values) => values
                .iter_mut()
                .try_for_each(|value| self.value(value, depth)),
            Value::Map(values) => values
                .values_mut()
                .try_for_each(|value| self.value(value, depth)),
            _ => Ok(()),
        }
    }

    /// Leaves messages of unknown types and malformed ones for Envoy to judge.
    fn any(&mut self, message: &mut DynamicMessage, depth: usize) -> Result<(), EnvoyGateError> {
        let Ok(any) = message.transcode_to::<Any>() else {
            return Ok(());
        };
        let Some(descriptor) = POOL.get_message_by_name(full_name(&any.type_url)) else {
            return Ok(());
        };
        if let Ok(mut inner) = DynamicMessage::decode(descriptor, any.value) {
            self.message(&mut inner, depth)?;
            let value = inner.encode_to_vec().into();
            *message = reflected(&Any { value, ..any });
        }
        Ok(())
    }

    /// Envoy looks for a secret without a source among the static ones.
    fn secret(&mut self, message: &mut DynamicMessage) {
        let Ok(secret) = message.transcode_to::<SdsSecretConfig>() else {
            return;
        };
        if self.fold.has_secret(&secret.name) {
            message.clear_field_by_name("sds_config");
        } else if self.in_cluster && is_from_the_same_stream(secret.sds_config.as_ref()) {
            let source = Value::Message(reflected(&build::delta_service(ADS)));
            message.set_field_by_name("sds_config", source);
        }
    }

    /// Sets the configuration of a discovered filter, if the snapshot has one.
    fn extension(
        &mut self,
        message: &mut DynamicMessage,
        mut source: ExtensionConfigSource,
    ) -> Result<(), EnvoyGateError> {
        let name = message.get_field_by_name("name");
        let name = name
            .and_then(|name| name.as_str().map(str::to_owned))
            .unwrap_or_default();
        let key = (EXTENSION_CONFIG, name.as_str().into());
        let found = if self.open.contains(&key) {
            None
        } else {
            self.fold
                .piece::<TypedExtensionConfig>(&EXTENSION_CONFIG, &name)?
        };
        let is_from_this_server = is_from_the_same_stream(source.config_source.as_ref());
        if let Some(config) = found.and_then(|found| found.typed_config) {
            let published = type_of(&config);
            let is_accepted = source
                .type_urls
                .iter()
                .any(|url| full_name(url) == published);
            // The delegate of a composite filter can only be discovered.
            let has_static_form = message
                .descriptor()
                .get_field_by_name("typed_config")
                .is_some();
            if is_accepted && has_static_form {
                self.open.push(key);
                message.clear_field_by_name("config_discovery");
                message.set_field_by_name("typed_config", Value::Message(reflected(&config)));
                return Ok(());
            }
            if is_from_this_server {
                // Envoy validates a default like a discovered configuration, which includes the comparison with `type_urls`.
                self.open.push(key);
                source.default_config = Some(config);
            }
        }
        if is_from_this_server {
            if self.in_cluster {
                source.config_source = Some(build::delta_service(ADS));
            }
            message.set_field_by_name("config_discovery", Value::Message(reflected(&source)));
        }
        Ok(())
    }
}

/// The full name of the type that Envoy compares with `type_urls`. It unwraps one `TypedStruct`.
fn type_of(config: &Any) -> String {
    let name = full_name(&config.type_url);
    if !TYPED_STRUCTS.contains(&name) {
        return name.to_owned();
    }
    let inner_url = protobuf::repeated(&config.value, typed_struct::TYPE_URL).last();
    full_name(&String::from_utf8_lossy(inner_url.unwrap_or_default())).to_owned()
}

fn full_name(type_url: &str) -> &str {
    type_url.rsplit('/').next().unwrap_or_default()
}

/// A message in a field, if the field exists and is set to a message of this type.
fn field<M: Message + Name + Default>(message: &DynamicMessage, name: &str) -> Option<M> {
    if !message.has_field_by_name(name) {
        return None;
    }
    let value = message.get_field_by_name(name)?;
    let inner = value.as_message()?;
    if inner.descriptor().full_name() != M::full_name() {
        return None;
    }
    inner.transcode_to().ok()
}

fn reflected<M: Message + Name>(message: &M) -> DynamicMessage {
    let mut dynamic = DynamicMessage::new(described::<M>());
    dynamic
        .transcode_from(message)
        .expect("the type is the same");
    dynamic
}

fn described<M: Name>() -> MessageDescriptor {
    let descriptor = POOL.get_message_by_name(&M::full_name());
    descriptor.expect("the schema has each generated type")
}

fn is_from_the_same_stream(source: Option<&ConfigSource>) -> bool {
    matches!(
        source.and_then(|source| source.config_source_specifier.as_ref()),
        Some(ConfigSourceSpecifier::Ads(_) | ConfigSourceSpecifier::Self_(_))
    )
}
