//! Reads what the checks and the fleet page need from certificates and keys in PEM, without cryptography.
//!
//! A complete X.509 parser would add about 20 crates for these few fields.

use std::iter::from_fn;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{Decode as _, Tag, Tagged as _};

/// The time in which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Validity {
    /// The start.
    pub not_before: SystemTime,
    /// The end.
    pub not_after: SystemTime,
}

/// The validity of each readable certificate, in the order of the text. Other blocks, such as keys, are skipped.
#[must_use]
pub fn validities(pem: &[u8]) -> Vec<Validity> {
    let blocks = blocks(pem).into_iter().filter(Block::is_certificate);
    blocks.filter_map(|block| validity(&block.der?)).collect()
}

/// The subject or the issuer of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Party {
    name: Vec<u8>,
    /// A new authority often keeps the name of the old one, and differs only in this.
    key_id: Option<Vec<u8>>,
}

impl Party {
    /// Whether nothing tells the two apart. No signature is verified.
    #[must_use]
    pub fn may_be(&self, other: &Self) -> bool {
        let ids = self.key_id.as_ref().zip(other.key_id.as_ref());
        self.name == other.name && ids.is_none_or(|(own, other)| own == other)
    }
}

/// The two parties of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Parties {
    /// The owner of the certified key.
    pub subject: Party,
    /// The authority that has signed the certificate.
    pub issuer: Party,
}

/// The parties of each readable PEM certificate, in order. The bytes can be an encoded message with inline certificates.
#[must_use]
pub fn parties(bytes: &[u8]) -> Vec<Parties> {
    let text = String::from_utf8_lossy(bytes);
    let read = |block: &str| {
        let (content, _) = block.split_once('-')?;
        let content: String = content.split_whitespace().collect();
        parties_of(&BASE64.decode(content).ok()?)
    };
    let blocks = text.split("-----BEGIN CERTIFICATE-----").skip(1);
    blocks.filter_map(read).collect()
}

/// The text from a line `-----BEGIN LABEL-----` to its end.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) label: String,
    /// `None` if the block has no end, or is not Base64.
    pub(crate) der: Option<Vec<u8>>,
}

/// The public half of a key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PublicKey {
    /// With its modulus.
    Rsa(Vec<u8>),
    /// With its uncompressed point, if the encoding has it.
    Elliptic(Option<Vec<u8>>),
    Other,
}

const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01];
const ELLIPTIC: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];

const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 0x11];
const SUBJECT_KEY_ID: &[u8] = &[0x55, 0x1d, 0x0e];
const AUTHORITY_KEY_ID: &[u8] = &[0x55, 0x1d, 0x23];

/// The tags of a DNS name, a URI and an IP address in a `GeneralName`.
const NAME_TAGS: [u32; 3] = [2, 6, 7];

/// The tag of the extensions in a certificate.
const EXTENSIONS_TAG: u32 = 3;

/// P-256, P-384 and P-521.
const CURVES: [&[u8]; 3] = [
    &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07],
    &[0x2b, 0x81, 0x04, 0x00, 0x22],
    &[0x2b, 0x81, 0x04, 0x00, 0x23],
];

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// As for Envoy, a block starts only at the start of a line, and the text between blocks is ignored.
pub(crate) fn blocks(pem: &[u8]) -> Vec<Block> {
    let pem = String::from_utf8_lossy(pem);
    let mut lines = pem
        .trim_start_matches('\u{feff}')
        .lines()
        .map(|line| line.trim_end_matches(is_ignored_at_line_end))
        .peekable();
    let mut blocks = Vec::new();
    while let Some(line) = lines.next() {
        let label = line.strip_prefix("-----BEGIN ");
        let label = label.and_then(|label| label.strip_suffix("-----"));
        let Some(label) = label.filter(|label| !label.contains('-')) else {
            continue;
        };
        let content = from_fn(|| lines.next_if(|line| !line.starts_with("-----")));
        let content: String = content.flat_map(str::split_whitespace).collect();
        // Envoy rejects an end with another label, or with further text in its line.
        let end = format!("-----END {label}-----");
        let has_end = lines.peek().is_some_and(|line| *line == end);
        blocks.push(Block {
            label: label.to_owned(),
            der: BASE64.decode(content).ok().filter(|_| has_end),
        });
    }
    blocks
}

/// BoringSSL strips each trailing `char` up to the space. That includes the bytes beyond ASCII where `char` is signed.
fn is_ignored_at_line_end(character: char) -> bool {
    character <= ' ' || !character.is_ascii()
}

impl Block {
    pub(crate) fn is_certificate(&self) -> bool {
        self.label.ends_with("CERTIFICATE")
    }

    /// The key that a certificate certifies. `None` if the block is damaged.
    pub(crate) fn certified_key(&self) -> Option<PublicKey> {
        let mut info = elements(signed_fields(self.der.as_ref()?)?.nth(5)?.value());
        let algorithm = elements(info.next()?.value()).next()?;
        let key = info.next()?.value().get(1..)?;
        Some(match algorithm.value() {
            RSA => PublicKey::Rsa(unsigned(sequence(key)?.next()?)),
            ELLIPTIC => PublicKey::Elliptic(uncompressed(key)),
            _ => PublicKey::Other,
        })
    }

    /// Whether a certificate names a curve for its key that Envoy does not support.
    pub(crate) fn has_unsupported_curve(&self) -> bool {
        let curve = self.der.as_ref().and_then(|der| {
            let info = elements(signed_fields(der)?.nth(5)?.value()).next()?;
            let mut algorithm = elements(info.value());
            algorithm.next().filter(|it| it.value() == ELLIPTIC)?;
            algorithm.next()
        });
        curve.is_some_and(|it| it.tag() == Tag::ObjectIdentifier && !CURVES.contains(&it.value()))
    }

    /// Whether a readable certificate has neither a common name nor an alternative name of a kind that Envoy reads.
    pub(crate) fn lacks_names(&self) -> bool {
        let Some(mut fields) = self.der.as_deref().and_then(signed_fields) else {
            return false;
        };
        let Some(subject) = fields.nth(4) else {
            return false;
        };
        let mut attributes = elements(subject.value()).flat_map(|set| elements(set.value()));
        if attributes.any(|attribute| has_id(attribute, COMMON_NAME)) {
            return false;
        }
        let extensions = fields.find(|field| context_tag(*field) == Some(EXTENSIONS_TAG));
        let mut names = extensions.and_then(alternative_names).into_iter().flatten();
        !names.any(|name| context_tag(name).is_some_and(|tag| NAME_TAGS.contains(&tag)))
    }

    /// The public half of a private key in PKCS #1, SEC 1 or PKCS #8. `None` if the block is damaged.
    pub(crate) fn private_key(&self) -> Option<PublicKey> {
        let der = self.der.as_ref()?;
        let (algorithm, key) = match &*self.label {
            "RSA PRIVATE KEY" => (RSA, &der[..]),
            "EC PRIVATE KEY" => (ELLIPTIC, &der[..]),
            "PRIVATE KEY" => {
                let mut fields = sequence(der)?.skip(1);
                let algorithm = elements(fields.next()?.value()).next()?;
                (algorithm.value(), fields.next()?.value())
            }
            _ => return Some(PublicKey::Other),
        };
        Some(match algorithm {
            RSA => PublicKey::Rsa(unsigned(sequence(key)?.nth(1)?)),
            ELLIPTIC => {
                let is_point =
                    |it: &AnyRef<'_>| it.tag().is_context_specific() && it.tag().number().0 == 1;
                let point = sequence(key)?.find(is_point);
                let point = point.and_then(|point| elements(point.value()).next());
                PublicKey::Elliptic(point.and_then(|bits| uncompressed(bits.value().get(1..)?)))
            }
            _ => PublicKey::Other,
        })
    }
}

impl PublicKey {
    /// The size of an RSA key.
    pub(crate) fn rsa_bits(&self) -> Option<usize> {
        let Self::Rsa(modulus) = self else {
            return None;
        };
        Some(modulus.len() * 8 - modulus.first()?.leading_zeros() as usize)
    }

    /// Whether the two are certainly different keys.
    pub(crate) fn differs_from(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Other, _)
            | (_, Self::Other)
            | (Self::Elliptic(None), Self::Elliptic(_))
            | (Self::Elliptic(_), Self::Elliptic(None)) => false,
            _ => self != other,
        }
    }
}

/// RFC 5280, section 4.1.
fn validity(certificate: &[u8]) -> Option<Validity> {
    let mut times = elements(signed_fields(certificate)?.nth(3)?.value()).map(|time| {
        UNIX_EPOCH.checked_add(match time.tag() {
            Tag::UtcTime => time.decode_as::<UtcTime>().ok()?.to_unix_duration(),
            _ => time.decode_as::<GeneralizedTime>().ok()?.to_unix_duration(),
        })
    });
    Some(Validity {
        // A start before 1970 cannot be decoded.
        not_before: times.next()?.unwrap_or(UNIX_EPOCH),
        not_after: times.next()??,
    })
}

/// RFC 5280, sections 4.2.1.1 and 4.2.1.2.
fn parties_of(certificate: &[u8]) -> Option<Parties> {
    let mut fields = signed_fields(certificate)?;
    let issuer = fields.nth(2)?;
    let subject = fields.nth(1)?;
    let extensions = fields.find(|field| context_tag(*field) == Some(EXTENSIONS_TAG));
    let subject_key = extensions
        .and_then(|all| extension_value(all, SUBJECT_KEY_ID))
        .and_then(|value| elements(value).next());
    let issuer_key = extensions
        .and_then(|all| extension_value(all, AUTHORITY_KEY_ID))
        .and_then(|value| sequence(value)?.find(|field| context_tag(*field) == Some(0)));
    let party = |name: AnyRef<'_>, key_id: Option<AnyRef<'_>>| Party {
        name: name.value().to_vec(),
        key_id: key_id.map(|id| id.value().to_vec()),
    };
    Some(Parties {
        subject: party(subject, subject_key),
        issuer: party(issuer, issuer_key),
    })
}

fn extension_value<'a>(extensions: AnyRef<'a>, id: &[u8]) -> Option<&'a [u8]> {
    let extension = sequence(extensions.value())?.find(|own| has_id(*own, id))?;
    Some(elements(extension.value()).last()?.value())
}

/// RFC 5280, section 4.2.1.6.
fn alternative_names(extensions: AnyRef<'_>) -> Option<impl Iterator<Item = AnyRef<'_>>> {
    sequence(extension_value(extensions, ALTERNATIVE_NAMES)?)
}

/// Whether an attribute or an extension starts with this object identifier.
fn has_id(entry: AnyRef<'_>, id: &[u8]) -> bool {
    elements(entry.value())
        .next()
        .is_some_and(|own| own.value() == id)
}

fn context_tag(element: AnyRef<'_>) -> Option<u32> {
    let tag = element.tag();
    tag.is_context_specific().then(|| tag.number().0)
}

/// The serial number, the algorithm, the issuer, the validity, the subject and the key.
fn signed_fields(certificate: &[u8]) -> Option<impl Iterator<Item = AnyRef<'_>>> {
    let signed = elements(sequence(certificate)?.next()?.value());
    Some(signed.skip_while(|version| version.tag().is_context_specific()))
}

fn sequence(der: &[u8]) -> Option<impl Iterator<Item = AnyRef<'_>>> {
    let sequence = elements(der)
        .next()
        .filter(|it| it.tag() == Tag::Sequence)?;
    Some(elements(sequence.value()))
}

/// The values in these bytes, up to the first invalid one.
fn elements(mut rest: &[u8]) -> impl Iterator<Item = AnyRef<'_>> {
    from_fn(move || {
        let (element, after) = AnyRef::from_der_partial(rest).ok()?;
        rest = after;
        Some(element)
    })
}

fn unsigned(integer: AnyRef<'_>) -> Vec<u8> {
    let bytes = integer.value().iter().copied();
    bytes.skip_while(|byte| *byte == 0).collect()
}

fn uncompressed(point: &[u8]) -> Option<Vec<u8>> {
    point.starts_with(&[4]).then(|| point.to_vec())
}
