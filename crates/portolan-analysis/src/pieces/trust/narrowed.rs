//! Applies the revocations of the newest validation context to the held one, and nothing else.

use std::collections::BTreeMap;

use portolan_core::internal::field_numbers::{
    any, data_source, spiffe_validator, trust_domain, typed_extension_config, validation_context,
};
use portolan_core::internal::protobuf;

use super::peers::{self, NAMES, PINS, peers};
use crate::wire;

/// The second field determines the lists that the first must contain.
const REVOCATION_FIELDS: [u32; 2] = [
    validation_context::CRL,
    validation_context::ONLY_VERIFY_LEAF_CERT_CRL,
];
/// These fields are strictest without a value.
const PERMISSIONS: [u32; 2] = [
    validation_context::ALLOW_EXPIRED_CERTIFICATE,
    validation_context::TRUST_CHAIN_VERIFICATION,
];

/// Stands in for an empty list of names or pins, which would admit each peer. No certificate has this hash.
const NO_HASH: &[u8; 64] = &[b'0'; 64];

const SPIFFE: &str = "/envoy.extensions.transport_sockets.tls.v3.SPIFFECertValidatorConfig";

/// Stands in for an empty bundle, with which Envoy would not verify peers at all. Nobody has the key of this authority: the x of its
/// public point is the first valid one after the SHA-256 hash of its name.
const NOBODY: &str = "\
-----BEGIN CERTIFICATE-----
MIIBITCByAIBATAKBggqhkjOPQQDAjAcMRowGAYDVQQDDBFwb3J0b2xhbi53aXRo
aGVsZDAgFw0yNzAxMDUxNzI3MzBaGA8yMTI2MTIxMjE3MjczMFowHDEaMBgGA1UE
AwwRcG9ydG9sYW4ud2l0aGhlbGQwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAATa
k1GnQqB5v5amXkDMKGs82A0er5FQVP+cj1EZUNqZPATOmsZ9XchGmhaWw74yIsWm
3qKugzQHCOuJ3cbq0wEVMAoGCCqGSM49BAMCA0gAMEUCIH6NRiDU6wqoFCr0NcjU
dveYRCEFJxOmkMSDFG4XJSvvAiEArWNPCT99udhcQ3iFZuXXA93dGkYCBR2c7b9S
cRPIGyM=
-----END CERTIFICATE-----
";

/// A validation context, or one of its fields.
#[derive(PartialEq)]
pub(super) struct Narrowed {
    pub(super) message: Vec<u8>,
    pub(super) has_authority: bool,
}

/// The `held` context with the revocation list of the `newest` one, and without the authorities and peers that the newest lacks.
///
/// A field keeps its held value if its versions cannot be compared, like the names of two files.
pub(super) fn narrowed(held: &[u8], newest: &[u8]) -> Narrowed {
    let mut has_authority = true;
    let mut fields = fields_of(held);
    let newest_fields = fields_of(newest);
    if let Some([held, newest]) = both([held, newest], validation_context::TRUSTED_CA)
        && let Some(common) = common_authorities(held, newest)
    {
        fields.insert(
            validation_context::TRUSTED_CA,
            field(validation_context::TRUSTED_CA, &common.message),
        );
        has_authority = common.has_authority;
    }
    // A first authority only restricts pinned peers, and Envoy NACKs a list of names without one.
    if !peers(held, PINS).is_empty()
        && let Some(authorities) = newest_fields.get(&validation_context::TRUSTED_CA)
    {
        let first_authorities = fields.entry(validation_context::TRUSTED_CA);
        first_authorities.or_insert_with(|| authorities.clone());
    }
    if let Some([held, newest]) = both([held, newest], validation_context::CUSTOM_VALIDATOR_CONFIG)
        && let Some(common) = common_trust_domains(held, newest)
    {
        fields.insert(
            validation_context::CUSTOM_VALIDATOR_CONFIG,
            field(validation_context::CUSTOM_VALIDATOR_CONFIG, &common.message),
        );
        has_authority = common.has_authority;
    }
    if newest_fields.contains_key(&REVOCATION_FIELDS[0]) {
        for number in REVOCATION_FIELDS {
            fields.insert(
                number,
                newest_fields.get(&number).cloned().unwrap_or_default(),
            );
        }
    }
    for number in PERMISSIONS {
        if !newest_fields.contains_key(&number) {
            fields.remove(&number);
        }
    }
    let mut admits_a_peer = true;
    for numbers in [PINS, NAMES] {
        let Some(common) = peers::common(peers(held, numbers), peers(newest, numbers)) else {
            admits_a_peer = false;
            continue;
        };
        fields.retain(|number, _| !numbers.contains(number));
        for (number, entry) in common {
            fields
                .entry(number)
                .or_default()
                .extend(field(number, entry));
        }
    }
    if !admits_a_peer {
        fields.retain(|number, _| !PINS.contains(number));
        fields.insert(PINS[0], field(PINS[0], NO_HASH));
        has_authority = false;
    }
    Narrowed {
        message: fields.into_values().flatten().collect(),
        has_authority,
    }
}

/// Narrows the trust domains of a SPIFFE validator. `None` for any other validator.
fn common_trust_domains(held: &[u8], newest: &[u8]) -> Option<Narrowed> {
    let configs = both([held, newest], typed_extension_config::TYPED_CONFIG)?;
    let is_spiffe =
        |any: &&[u8]| wire::get_text(any, any::TYPE_URL).is_ok_and(|url| url.ends_with(SPIFFE));
    if !configs.iter().all(is_spiffe) {
        return None;
    }
    let [held_validator, newest_validator] = both(configs, any::VALUE)?;
    let (mut validator, held_domains) =
        wire::take(held_validator, &[spiffe_validator::TRUST_DOMAINS])?;
    let mut newest_domains = BTreeMap::new();
    for domain in protobuf::repeated(newest_validator, spiffe_validator::TRUST_DOMAINS) {
        let (settings, bundles) = wire::take(domain, &[trust_domain::TRUST_BUNDLE])?;
        newest_domains.insert(settings, *bundles.last()?);
    }
    if held_domains.is_empty() || newest_domains.is_empty() {
        return None;
    }
    let mut has_authority = false;
    for domain in held_domains {
        let (mut settings, bundles) = wire::take(domain, &[trust_domain::TRUST_BUNDLE])?;
        let held_bundle = *bundles.last()?;
        let common = match newest_domains.get(&settings) {
            Some(newest_bundle) => common_authorities(held_bundle, newest_bundle),
            None => Some(bundle(Vec::new(), Vec::new())),
        };
        has_authority |= common.as_ref().is_none_or(|common| common.has_authority);
        let source = common
            .as_ref()
            .map_or(held_bundle, |common| &common.message);
        wire::put_bytes(trust_domain::TRUST_BUNDLE, source, &mut settings);
        wire::put_bytes(spiffe_validator::TRUST_DOMAINS, &settings, &mut validator);
    }
    let any = with_field(configs[0], any::VALUE, &validator)?;
    Some(Narrowed {
        message: with_field(held, typed_extension_config::TYPED_CONFIG, &any)?,
        has_authority,
    })
}

/// Narrows a `DataSource`. `None` unless both have inline certificates. Envoy NACKs a bundle without any, so that revokes nothing.
fn common_authorities(held: &[u8], newest: &[u8]) -> Option<Narrowed> {
    let held = Pem::of(held)?;
    let mut newest = Pem::of(newest)?;
    newest
        .authorities
        .retain(|content, _| held.authorities.contains_key(content));
    let mut lists = newest.revocation_lists;
    if lists.is_empty() {
        lists = held.revocation_lists;
    }
    Some(bundle(newest.authorities.into_values().collect(), lists))
}

/// A `DataSource` with these PEM blocks.
fn bundle(authorities: Vec<&str>, revocation_lists: Vec<&str>) -> Narrowed {
    let has_authority = !authorities.is_empty();
    let mut text = String::from(if has_authority { "" } else { NOBODY });
    for block in authorities.into_iter().chain(revocation_lists) {
        text.push_str(block);
        text.push('\n');
    }
    Narrowed {
        message: field(data_source::INLINE_STRING, text.as_bytes()),
        has_authority,
    }
}

/// The blocks of an inline bundle.
struct Pem<'a> {
    /// By their text without white space, because issuers wrap lines differently.
    authorities: BTreeMap<String, &'a str>,
    revocation_lists: Vec<&'a str>,
}

impl<'a> Pem<'a> {
    fn of(source: &'a [u8]) -> Option<Self> {
        const END: &str = "-----END ";
        const DASHES: &str = "-----";
        let (_, inline) = wire::take(
            source,
            &[data_source::INLINE_BYTES, data_source::INLINE_STRING],
        )?;
        let mut pem = Self {
            authorities: BTreeMap::new(),
            revocation_lists: Vec::new(),
        };
        // A comment between the blocks can have any encoding.
        for chunk in inline.last().copied()?.utf8_chunks() {
            let mut rest = chunk.valid();
            while let Some(start) = rest.find("-----BEGIN ") {
                rest = &rest[start..];
                let label = rest.find(END)? + END.len();
                let end = label + rest[label..].find(DASHES)? + DASHES.len();
                let block = &rest[..end];
                if block.ends_with("X509 CRL-----") {
                    pem.revocation_lists.push(block);
                } else {
                    pem.authorities
                        .insert(block.split_whitespace().collect(), block);
                }
                rest = &rest[end..];
            }
        }
        (!pem.authorities.is_empty()).then_some(pem)
    }
}

/// The encoded occurrences of each field. The loop publishes no malformed message.
fn fields_of(message: &[u8]) -> BTreeMap<u32, Vec<u8>> {
    let mut fields = BTreeMap::<_, Vec<u8>>::new();
    for (number, _, encoded) in protobuf::fields(message).encoded().map_while(Result::ok) {
        fields.entry(number).or_default().extend_from_slice(encoded);
    }
    fields
}

/// The values of a field, if both messages have it.
fn both([held, newest]: [&[u8]; 2], number: u32) -> Option<[&[u8]; 2]> {
    let held = wire::get_bytes(held, number).ok()??;
    let newest = wire::get_bytes(newest, number).ok()??;
    Some([held, newest])
}

fn field(number: u32, value: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    wire::put_bytes(number, value, &mut encoded);
    encoded
}

fn with_field(message: &[u8], number: u32, value: &[u8]) -> Option<Vec<u8>> {
    let (mut rest, _) = wire::take(message, &[number])?;
    wire::put_bytes(number, value, &mut rest);
    Some(rest)
}
