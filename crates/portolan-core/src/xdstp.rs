//! Names in URL form: `xdstp://authority/type/id?key=value&…`. The id can have several segments.
//!
//! Two names are equal if their decoded components are, in any order of the context parameters (C-331, C-336). Each
//! name has one canonical text: parameters are sorted by key, the last value of a key applies (C-338), and only the
//! necessary bytes are percent-encoded. A malformed URL, or one with a fragment, matches no resource (C-337).

use std::borrow::Cow;
use std::collections::BTreeMap;

const SCHEME: &str = "xdstp://";

/// The last segment of a glob collection.
const ANY: &str = "*";

/// Why a URL cannot be the name of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MalformedUrl {
    Path,
    Fragment,
    Escape,
    /// The URL contains another type.
    Type,
}

impl MalformedUrl {
    pub(crate) const fn reason(self) -> &'static str {
        match self {
            Self::Path => "it has no type or no id",
            Self::Fragment => "it has a fragment",
            Self::Escape => {
                "a percent sign stands before something that is not two hexadecimal digits"
            }
            Self::Type => "it is of another type",
        }
    }
}

/// The decoded components of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Parts {
    authority: Vec<u8>,
    resource_type: Vec<u8>,
    id: Vec<Vec<u8>>,
    params: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// The canonical text of a name. Malformed URLs and other names are returned unchanged (C-330).
pub(crate) fn canonical(name: &str) -> Cow<'_, str> {
    if !is_url(name) {
        return Cow::Borrowed(name);
    }
    match Parts::parse(name) {
        Some(Ok(parts)) => {
            let text = parts.text();
            match text == name {
                true => Cow::Borrowed(name),
                false => Cow::Owned(text),
            }
        }
        Some(Err(_)) | None => Cow::Borrowed(name),
    }
}

/// Whether the name starts with the scheme of xDS URLs.
pub(crate) fn is_url(name: &str) -> bool {
    name.starts_with(SCHEME)
}

/// Checks that a resource of this type can have the name. A URL must be well-formed and contain the type. All other
/// names are valid.
pub(crate) fn check(name: &str, type_url: &str) -> Result<(), MalformedUrl> {
    let Some(parts) = Parts::parse(name) else {
        return Ok(());
    };
    let message = type_url.rsplit('/').next().unwrap_or_default();
    match parts?.resource_type == message.as_bytes() {
        true => Ok(()),
        false => Err(MalformedUrl::Type),
    }
}

/// The glob collection that contains the resource with this canonical name: its last segment is replaced by `*` (C-345,
/// C-346).
pub(crate) fn glob_of(name: &str) -> Option<String> {
    let (directory, query) = split(name)?;
    Some([directory, ANY, query].concat())
}

/// Whether a canonical name is a glob collection.
pub(crate) fn is_glob(name: &str) -> bool {
    directory_of(name).is_some()
}

/// The common prefix of the members of a glob collection, or `None` for other names. A plain name that ends in `/*` is
/// not a glob (B70).
pub(crate) fn directory_of(glob: &str) -> Option<&str> {
    let (directory, query) = split(glob)?;
    let last = &glob[directory.len()..glob.len() - query.len()];
    (last == ANY).then_some(directory)
}

/// Splits a canonical name around the last segment of its id.
fn split(name: &str) -> Option<(&str, &str)> {
    let rest = name.strip_prefix(SCHEME)?;
    let path = rest.split('?').next().unwrap_or_default();
    let at_id = path.match_indices('/').nth(1)?.0;
    let last = path.rfind('/').filter(|last| *last >= at_id)?;
    let head = SCHEME.len() + last + 1;
    Some((&name[..head], &rest[path.len()..]))
}

impl Parts {
    /// Returns `None` if the text does not start with the scheme.
    fn parse(name: &str) -> Option<Result<Self, MalformedUrl>> {
        let rest = name.strip_prefix(SCHEME)?;
        Some(Self::parse_rest(rest))
    }

    fn parse_rest(rest: &str) -> Result<Self, MalformedUrl> {
        if rest.contains('#') {
            return Err(MalformedUrl::Fragment);
        }
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let mut segments = path.split('/');
        let authority = decode(segments.next().unwrap_or_default())?;
        let resource_type = decode(segments.next().unwrap_or_default())?;
        let id = segments.map(decode).collect::<Result<Vec<_>, _>>()?;
        if resource_type.is_empty() || id.is_empty() {
            return Err(MalformedUrl::Path);
        }
        let mut params = BTreeMap::new();
        for param in query.split('&').filter(|param| !param.is_empty()) {
            let (key, value) = param.split_once('=').unwrap_or((param, ""));
            params.insert(decode(key)?, decode(value)?);
        }
        Ok(Self {
            authority,
            resource_type,
            id,
            params,
        })
    }

    fn text(&self) -> String {
        let mut text = SCHEME.to_owned();
        encode(&self.authority, is_literal, &mut text);
        for segment in [&self.resource_type].into_iter().chain(&self.id) {
            text.push('/');
            encode(segment, is_literal, &mut text);
        }
        for (at, (key, value)) in self.params.iter().enumerate() {
            text.push(if at == 0 { '?' } else { '&' });
            encode(key, is_literal_in_query, &mut text);
            text.push('=');
            encode(value, is_literal_in_query, &mut text);
        }
        text
    }
}

fn decode(text: &str) -> Result<Vec<u8>, MalformedUrl> {
    let mut bytes = text.bytes();
    let mut out = Vec::with_capacity(text.len());
    let digit = |bytes: &mut std::str::Bytes<'_>| {
        let digit = bytes.next().and_then(|b| char::from(b).to_digit(16));
        digit.ok_or(MalformedUrl::Escape)
    };
    while let Some(byte) = bytes.next() {
        out.push(match byte {
            b'%' => (digit(&mut bytes)? << 4 | digit(&mut bytes)?) as u8,
            byte => byte,
        });
    }
    Ok(out)
}

fn encode(bytes: &[u8], is_literal: fn(u8) -> bool, out: &mut String) {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    for byte in bytes {
        if is_literal(*byte) {
            out.push(char::from(*byte));
        } else {
            out.push('%');
            out.push(char::from(HEX[usize::from(byte >> 4)]));
            out.push(char::from(HEX[usize::from(byte & 15)]));
        }
    }
}

/// Whether a byte needs no encoding in a path segment.
fn is_literal(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@".contains(&byte)
}

/// Whether a byte needs no encoding in a key or value of the query.
fn is_literal_in_query(byte: u8) -> bool {
    b"/?".contains(&byte) || (is_literal(byte) && !b"&=".contains(&byte))
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn c331_the_order_of_parameters_is_irrelevant() {
        assert_eq!(canonical("xdstp://a/T/x?b=2&a=1"), "xdstp://a/T/x?a=1&b=2");
    }

    #[test]
    fn c330_names_without_the_scheme_are_not_changed() {
        for name in [
            "",
            "foo?b=1&a=2",
            "xdstp:/a/T/x?b=1&a=2",
            "XDSTP://a/T/x?b&a",
            "rc/*",
            "a%20b",
        ] {
            assert_eq!(canonical(name), name);
            assert_eq!(glob_of(name), None);
            assert!(!is_glob(name) && check(name, "t/T").is_ok());
        }
    }

    #[test]
    fn c336_names_with_equal_decoded_components_are_equal() {
        for (written, meant) in [
            ("xdstp://a/T/a%20b", "xdstp://a/T/a b"),
            ("xdstp://a/T/%41", "xdstp://a/T/A"),
            ("xdstp://a/T/%c3%a4", "xdstp://a/T/ä"),
            ("xdstp://a/T/x?%61=%2f", "xdstp://a/T/x?a=/"),
            ("xdstp://a/T/x?", "xdstp://a/T/x"),
            ("xdstp://a/T/x?a", "xdstp://a/T/x?a="),
        ] {
            assert_eq!(canonical(written), canonical(meant));
        }
        assert_eq!(canonical("xdstp://a/T/a%2fb"), "xdstp://a/T/a%2Fb");
        assert_ne!(canonical("xdstp://a/T/a%2fb"), canonical("xdstp://a/T/a/b"));
        assert_ne!(
            canonical("xdstp://a/T/x%3fa=1"),
            canonical("xdstp://a/T/x?a=1")
        );
        assert_ne!(
            canonical("xdstp://a/T/x?a=1%26b=2"),
            canonical("xdstp://a/T/x?a=1&b=2")
        );
    }

    #[test]
    fn c338_the_last_value_of_a_parameter_applies() {
        assert_eq!(canonical("xdstp://a/T/x?a=1&a=2"), "xdstp://a/T/x?a=2");
    }

    #[test]
    fn c337_a_malformed_url_is_not_changed_and_cannot_name_a_resource() {
        for (name, why) in [
            ("xdstp:///", MalformedUrl::Path),
            ("xdstp://a", MalformedUrl::Path),
            ("xdstp://a/T", MalformedUrl::Path),
            ("xdstp://a//x", MalformedUrl::Path),
            ("xdstp://a/T/x#alt=xdstp://b/T/x", MalformedUrl::Fragment),
            ("xdstp://a/T/%4", MalformedUrl::Escape),
            ("xdstp://a/T/x?b=%zz&a=1", MalformedUrl::Escape),
        ] {
            assert_eq!(canonical(name), name);
            assert_eq!(check(name, "t/T"), Err(why), "{name}");
        }
        assert_eq!(check("xdstp://a/Other/x", "t/T"), Err(MalformedUrl::Type));
        assert_eq!(check("xdstp:///T/x", "t/T"), Ok(()));
        assert_eq!(check("xdstp://a/T/", "t/T"), Ok(()));
    }

    #[test]
    fn c345_c346_a_glob_has_one_directory_and_the_same_parameters() {
        let glob = |name| glob_of(name).unwrap();
        assert_eq!(glob("xdstp://a/T/x"), "xdstp://a/T/*");
        assert_eq!(glob("xdstp://a/T/foo/x"), "xdstp://a/T/foo/*");
        assert_eq!(glob("xdstp://a/T/foo/x/y"), "xdstp://a/T/foo/x/*");
        assert_eq!(glob("xdstp:///T/foo/x?k=/v/*"), "xdstp:///T/foo/*?k=/v/*");
        assert_eq!(
            directory_of("xdstp://a/T/foo/*?k=v"),
            Some("xdstp://a/T/foo/")
        );
        for other in [
            "xdstp://a/T/foo/**",
            "xdstp://a/T/foo/x",
            "xdstp://a/T",
            "xdstp://a/*",
            "xdstp://a/T/x?k=/*",
        ] {
            assert!(!is_glob(other), "{other}");
        }
    }

    fn component() -> impl Strategy<Value = Vec<u8>> {
        let special = prop::sample::select(b"/?#%&=*+ ".to_vec());
        let byte = prop_oneof![8 => any::<u8>(), 4 => special, 4 => b'a'..=b'c'];
        vec(byte, 0..4)
    }

    prop_compose! {
        fn parts()(
            authority in component(),
            resource_type in component().prop_filter("a type", |t| !t.is_empty()),
            id in vec(component(), 1..4),
            params in btree_map(component(), component(), 0..3),
        ) -> Parts {
            Parts { authority, resource_type, id, params }
        }
    }

    /// A text with the same components that is not canonical.
    fn written(parts: &Parts, reverse: bool) -> String {
        let all = |bytes: &Vec<u8>| {
            bytes
                .iter()
                .map(|b| format!("%{b:02x}"))
                .collect::<String>()
        };
        let mut params: Vec<_> = parts
            .params
            .iter()
            .map(|(k, v)| format!("{}={}", all(k), all(v)))
            .collect();
        if reverse {
            params.reverse();
        }
        let id: Vec<_> = parts.id.iter().map(all).collect();
        let (authority, resource_type) = (all(&parts.authority), all(&parts.resource_type));
        format!(
            "{SCHEME}{authority}/{resource_type}/{}?{}",
            id.join("/"),
            params.join("&")
        )
    }

    proptest! {
        #[test]
        fn c331_c336_equal_components_have_the_same_canonical_text(parts in parts(), reverse: bool) {
            let text = parts.text();
            prop_assert_eq!(Parts::parse(&text), Some(Ok(parts.clone())));
            prop_assert_eq!(canonical(&text), text.as_str());
            let written = written(&parts, reverse);
            prop_assert_eq!(canonical(&written), text.as_str());
        }

        #[test]
        fn c345_c346_members_of_a_glob_differ_only_in_the_last_segment(a in parts(), b in parts(), same: bool) {
            let b = match same {
                true => Parts { id: [&a.id[..a.id.len() - 1], &b.id[b.id.len() - 1..]].concat(), ..a.clone() },
                false => b,
            };
            let directory = |parts: &Parts| {
                let mut parts = parts.clone();
                parts.id.pop();
                (parts.authority, parts.resource_type, parts.id, parts.params)
            };
            let (glob, other) = (glob_of(&a.text()).unwrap(), glob_of(&b.text()).unwrap());
            prop_assert_eq!(glob == other, directory(&a) == directory(&b));
            prop_assert!(a.text().starts_with(directory_of(&glob).unwrap()));
        }

        #[test]
        fn canonicalising_a_name_twice_has_no_further_effect(text in "(xdstp://)?[a-c/?&=%#*0-9 ]{0,24}") {
            let once = canonical(&text).into_owned();
            prop_assert_eq!(canonical(&once), once.as_str());
            let _ = (glob_of(&once), is_glob(&once), check(&once, "t/a"));
        }
    }
}
