//! The names of ciphers and curves.
//!
//! Envoy's own builds use BoringSSL, and some others OpenSSL. A name that only OpenSSL knows gets a warning, and a name that
//! neither knows an error.

use super::body::{Body, NamedField};
use super::reporter::Reporter;

pub(super) const CIPHER_SUITES: NamedField = NamedField("cipher_suites", 3);
pub(super) const ECDH_CURVES: NamedField = NamedField("ecdh_curves", 4);

/// The ciphers that configurations use. A name with one typing error in them gets a suggestion.
const USUAL_CIPHERS: &str = "\
    ECDHE-ECDSA-AES128-GCM-SHA256 ECDHE-ECDSA-AES256-GCM-SHA384 ECDHE-ECDSA-CHACHA20-POLY1305
    ECDHE-RSA-AES128-GCM-SHA256 ECDHE-RSA-AES256-GCM-SHA384 ECDHE-RSA-CHACHA20-POLY1305";

/// The other ciphers of BoringSSL, and its names for groups of ciphers.
const OTHER_CIPHERS: &str = "\
    AES128-GCM-SHA256 AES128-SHA AES256-GCM-SHA384 AES256-SHA DES-CBC3-SHA ECDHE-ECDSA-AES128-SHA ECDHE-ECDSA-AES128-SHA256
    ECDHE-ECDSA-AES256-SHA ECDHE-PSK-AES128-CBC-SHA ECDHE-PSK-AES256-CBC-SHA ECDHE-PSK-CHACHA20-POLY1305 ECDHE-RSA-AES128-SHA
    ECDHE-RSA-AES128-SHA256 ECDHE-RSA-AES256-SHA PSK-AES128-CBC-SHA PSK-AES256-CBC-SHA
    3DES AES AES128 AES256 AESGCM ALL CHACHA20 DEFAULT ECDH ECDHE ECDSA EECDH FIPS HIGH PSK RSA SHA SHA1 SSLv3 TLSv1 TLSv1.2
    aECDSA aPSK aRSA kECDHE kEECDH kPSK kRSA";

/// OpenSSL's names consist of these words and those above, joined by hyphens.
const OPENSSL_WORDS: &str = "\
    128 256 ADH AECDH AESCCM AESCCM8 ARIA ARIA128 ARIA256 ARIAGCM CAMELLIA CAMELLIA128 CAMELLIA256 CBC CBC3 CCM CCM8
    COMPLEMENTOFALL COMPLEMENTOFDEFAULT DES DH DHE DSS EDE EDH EXP EXPORT GCM IDEA LOW MD5 MEDIUM NULL POLY1305 RC2 RC4 SEED
    SHA256 SHA384 SRP SSLv2 SUITEB128 SUITEB128ONLY SUITEB192 TLSv1.0 TLSv1.1 aDSS aNULL aSRP eNULL kDHE kDHEPSK kECDHEPSK
    kEDH kRSAPSK kSRP";

const CIPHERS_OF_TLS_1_3: &str =
    "TLS_AES_128_GCM_SHA256 TLS_AES_256_GCM_SHA384 TLS_CHACHA20_POLY1305_SHA256";

const USUAL_CURVES: &str = "X25519 P-256 P-384 P-521";
const OTHER_CURVES: &str = "MLKEM1024 X25519MLKEM768 prime256v1 secp384r1 secp521r1 x25519";

/// The name prefixes of the further curves of OpenSSL and of an older BoringSSL, in lower case.
const OPENSSL_CURVES: &str = "b- brainpool default ffdhe k- mlkem p- prime secp sect x25519 x448";

/// No library has a longer name, and the comparison with a long one would be slow.
const MAX_NAME_BYTES: usize = 64;

/// The TLS libraries that accept a name.
enum Known {
    ToBoringSsl,
    OnlyToOthers,
    Nowhere { meant: Option<&'static str> },
}

pub(super) fn parameters(parameters: Body<'_>, reporter: &mut Reporter<'_>) {
    let elements = |field| parameters.all(field).map(Body::as_text);
    // Envoy ignores these ciphers in the list, and rejects a list without any other.
    let has_only_tls_1_3 = elements(CIPHER_SUITES).all(|name| lists(CIPHERS_OF_TLS_1_3, name));
    if parameters.has(CIPHER_SUITES) && has_only_tls_1_3 {
        reporter.envoy(
            CIPHER_SUITES.0,
            "has only ciphers of TLS 1.3, and this list is for the versions up to 1.2",
            "remove the list, since the ciphers of TLS 1.3 cannot be chosen",
        );
    }
    for (at, element) in elements(CIPHER_SUITES).enumerate() {
        // An element can be a list or a group, and can combine names with operators.
        for term in element.split([':', ',', ';', ' ', '[', '|', ']', '+', '!']) {
            let name = term.trim_start_matches('-');
            let is_command = name.starts_with('@');
            if !name.is_empty() && !is_command {
                report(cipher(name), name, CIPHER_SUITES, at, reporter);
            }
        }
    }
    for (at, element) in elements(ECDH_CURVES).enumerate() {
        for name in element.split(':').filter(|name| !name.is_empty()) {
            report(curve(name), name, ECDH_CURVES, at, reporter);
        }
    }
}

fn cipher(name: &str) -> Known {
    let is_standard_name = name.starts_with("TLS_") && name.contains("_WITH_");
    let all_lists = [USUAL_CIPHERS, OTHER_CIPHERS, CIPHERS_OF_TLS_1_3];
    if is_standard_name || all_lists.iter().any(|list| lists(list, name)) {
        return Known::ToBoringSsl;
    }
    if name.starts_with("TLS_AES_128_CCM") {
        return Known::OnlyToOthers;
    }
    let mut usual = USUAL_CIPHERS.split_whitespace();
    let meant = usual.find(|known| known.eq_ignore_ascii_case(name) || is_typo(known, name));
    let is_word = |word| lists(OPENSSL_WORDS, word) || lists(OTHER_CIPHERS, word);
    if meant.is_none() && name.split('-').all(is_word) {
        return Known::OnlyToOthers;
    }
    Known::Nowhere { meant }
}

fn curve(name: &str) -> Known {
    if lists(USUAL_CURVES, name) || lists(OTHER_CURVES, name) {
        return Known::ToBoringSsl;
    }
    // OpenSSL has operators before a curve.
    let bare = name.trim_start_matches(['?', '*', '-']);
    let mut usual = USUAL_CURVES.split_whitespace();
    let meant = usual.find(|known| bare == name && is_typo(known, name));
    let lowercase = bare.to_ascii_lowercase();
    let mut starts = OPENSSL_CURVES.split_whitespace();
    if meant.is_none() && starts.any(|start| lowercase.starts_with(start)) {
        return Known::OnlyToOthers;
    }
    Known::Nowhere { meant }
}

fn report(known: Known, name: &str, field: NamedField, at: usize, reporter: &mut Reporter<'_>) {
    let remedy = "use the name that BoringSSL has";
    let path = || format!("{}[{at}]", field.0);
    match known {
        Known::ToBoringSsl => {}
        Known::OnlyToOthers => {
            let says = format!("Envoy 1.40 rejects {name:?}, unless it is built with OpenSSL");
            reporter.warn(&path(), says, remedy);
        }
        Known::Nowhere { meant: Some(meant) } => {
            let says = format!("{name:?} is unknown; did you mean {meant:?}?");
            reporter.envoy(path(), says, remedy);
        }
        Known::Nowhere { meant: None } => {
            reporter.envoy(path(), format!("{name:?} is unknown"), remedy);
        }
    }
}

fn lists(list: &str, name: &str) -> bool {
    list.split_whitespace().any(|known| known == name)
}

fn is_typo(known: &str, name: &str) -> bool {
    name.len() <= MAX_NAME_BYTES && strsim::osa_distance(known, name) == 1
}
