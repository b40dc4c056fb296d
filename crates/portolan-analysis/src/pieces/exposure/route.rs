//! Reads an encoded route. Where a route is malformed or unusual, each answer is the one that exposes more backends.

use std::borrow::Cow;

use portolan_core::internal::protobuf::{self, Value};

use crate::references::schema::routing::{
    EXACT_PATH, LOCAL_ACTIONS, PATH_PREFIX, PATH_REGEX, PATH_SEGMENTS, PATH_SPECIFIERS, REGEX,
    ROUTE_MATCH, ROUTE_NAME, ROUTE_OVERRIDES, ROUTE_TUNING, WEIGHT_OVERRIDES,
};
use crate::references::schema::{At, CLUSTER_WEIGHTS, NAMED_CLUSTERS, ROUTE_ACTION_FIELD};
use crate::wire;

#[derive(Clone, Copy, Debug)]
pub(in crate::pieces) struct Route<'a>(pub(in crate::pieces) &'a [u8]);

impl<'a> Route<'a> {
    /// The encoded `RouteMatch`. Decoders merge the occurrences of a message, which equals their concatenation.
    pub(super) fn matcher(self) -> Cow<'a, [u8]> {
        let mut occurrences = protobuf::repeated(self.0, ROUTE_MATCH.1);
        let mut merged = Cow::Borrowed(occurrences.next().unwrap_or_default());
        for further in occurrences {
            merged.to_mut().extend_from_slice(further);
        }
        merged
    }

    /// The encoding without the name, the timeouts and the retries.
    pub(super) fn without_tuning(self) -> Vec<u8> {
        let tuning = ROUTE_TUNING.map(|at| at.1);
        let mut rest = Vec::with_capacity(self.0.len());
        for field in protobuf::fields(self.0).encoded() {
            match field {
                Ok((number, ..)) if number == ROUTE_NAME.1 => {}
                Ok((number, Value::Bytes(action), _)) if number == ROUTE_ACTION_FIELD.1 => {
                    let Some((action, _)) = wire::take(action, &tuning) else {
                        return self.0.to_vec();
                    };
                    wire::put_bytes(number, &action, &mut rest);
                }
                Ok((_, _, encoded)) => rest.extend_from_slice(encoded),
                Err(_) => return self.0.to_vec(),
            }
        }
        rest
    }

    /// Whether the route has a direct response or a redirect, or forwards no request for another reason.
    pub(super) fn answers_itself(self) -> bool {
        !self.has_any(&[ROUTE_ACTION_FIELD]) || self.has_any(&LOCAL_ACTIONS)
    }

    pub(super) fn overrides_filter(self) -> bool {
        let [_, weighted_clusters] = NAMED_CLUSTERS;
        let of_weights = [
            ROUTE_ACTION_FIELD.1,
            weighted_clusters.1,
            CLUSTER_WEIGHTS.1,
            WEIGHT_OVERRIDES.1,
        ];
        self.has_any(&ROUTE_OVERRIDES)
            || !wire::at(self.0, &of_weights).is_ok_and(|overrides| overrides.is_empty())
    }

    /// Whether the only condition is the prefix `/`, or an empty one.
    pub(super) fn matches_all(self) -> bool {
        let matcher = self.matcher();
        let Some((conditions, prefixes)) = wire::take(&matcher, &[PATH_PREFIX.1]) else {
            return false;
        };
        conditions.is_empty() && matches!(prefixes[..], [b"" | b"/"])
    }

    /// Each matched request starts with one of these prefixes, if it is in lower case and has `?` after its path.
    ///
    /// The `?` makes an exact path a prefix too: `/a?` overlaps with `/` and with `/a?debug`, but not with `/a/b`.
    pub(in crate::pieces) fn prefixes(self) -> Vec<Vec<u8>> {
        let matcher = self.matcher();
        let Some((number, text)) = path_specifier(&matcher) else {
            return vec![Vec::new()];
        };
        let path = text.to_ascii_lowercase();
        let followed_by = |end: &[u8]| [&path[..], end].concat();
        if number == PATH_PREFIX.1 {
            vec![path]
        } else if number == EXACT_PATH.1 {
            vec![followed_by(b"?")]
        } else if number == PATH_SEGMENTS.1 {
            vec![followed_by(b"?"), followed_by(b"/")]
        } else {
            vec![literal_start(&path).to_vec()]
        }
    }

    /// The name of the route, or else its path, for a message.
    pub(super) fn description(self) -> String {
        let name = wire::get_text(self.0, ROUTE_NAME.1).unwrap_or_default();
        if !name.is_empty() {
            return format!("route {name:?}");
        }
        match path_specifier(&self.matcher()) {
            Some((_, path)) => format!("the route for {:?}", String::from_utf8_lossy(path)),
            None => "an unnamed route".to_owned(),
        }
    }

    fn has_any(self, wanted: &[At]) -> bool {
        let mut fields = protobuf::fields(self.0).map_while(Result::ok);
        fields.any(|(number, _)| wanted.iter().any(|at| at.1 == number))
    }
}

/// The field number and the text of a prefix, an exact path, a separated prefix or a regular expression.
fn path_specifier(matcher: &[u8]) -> Option<(u32, &[u8])> {
    // The specifiers are a `oneof`, so the last one counts.
    let mut last = None;
    for field in protobuf::fields(matcher) {
        if let (number, Value::Bytes(value)) = field.ok()?
            && PATH_SPECIFIERS.iter().any(|at| at.1 == number)
        {
            last = Some((number, value));
        }
    }
    let (number, value) = last?;
    if number == PATH_REGEX.1 {
        return Some((number, wire::get_bytes(value, REGEX.1).ok()??));
    }
    let is_text = [PATH_PREFIX.1, EXACT_PATH.1, PATH_SEGMENTS.1].contains(&number);
    is_text.then_some((number, value))
}

/// A text with which each match of a regular expression starts. Envoy matches the whole path (`CompiledGoogleReMatcher::match`).
fn literal_start(regex: &[u8]) -> &[u8] {
    if regex.contains(&b'|') {
        // An alternative can start with anything.
        return &[];
    }
    let regex = regex.trim_prefix(b"^");
    let is_literal = |byte: &&u8| byte.is_ascii_alphanumeric() || b"/_-".contains(byte);
    let literals = regex.iter().take_while(is_literal).count();
    // A quantifier can make the last character optional.
    &regex[..literals.saturating_sub(1)]
}
