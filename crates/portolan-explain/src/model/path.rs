//! The connection manager's normalization of a path, without its query.

/// Replaces `%2F` and `%5C`. `None` if the path has neither.
pub(crate) fn unescape_slashes(path: &str) -> Option<String> {
    let escapes = [("%2F", "/"), ("%2f", "/"), ("%5C", "\\"), ("%5c", "\\")];
    let replace = |path: String, (from, to): (&str, &str)| path.replace(from, to);
    Some(escapes.into_iter().fold(path.to_owned(), replace)).filter(|new| new != path)
}

pub(crate) fn merge_slashes(path: &str) -> String {
    let mut merged = String::with_capacity(path.len());
    for character in path.chars() {
        if character != '/' || !merged.ends_with('/') {
            merged.push(character);
        }
    }
    // Envoy keeps a first and a last slash, also with nothing between them.
    if merged == "/" && path.len() > 1 {
        merged.push('/');
    }
    merged
}

/// Removes the `;` parameters of each segment.
pub(crate) fn without_parameters(path: &str) -> String {
    let segments = path
        .split('/')
        .map(|segment| segment.split(';').next().unwrap_or(segment));
    segments.collect::<Vec<_>>().join("/")
}

/// `normalize_path`: resolves dot segments, and decodes unreserved characters. `None` if Envoy rejects the path.
pub(crate) fn canonical(path: &str) -> Option<String> {
    // A dot segment loses its parameters before backslashes and escapes are read.
    let segments = path
        .split('/')
        .map(|segment| match segment.split_once(';') {
            Some((dots @ ("." | ".."), _)) => dots,
            _ => segment,
        });
    let mut segments = segments
        .flat_map(|segment| segment.split('\\'))
        .skip(1)
        .peekable();
    let mut kept = Vec::new();
    while let Some(segment) = segments.next() {
        let segment = canonical_segment(segment)?;
        if segment == ".." {
            kept.pop();
        }
        if segment != "." && segment != ".." {
            kept.push(segment);
        } else if segments.peek().is_none() {
            kept.push(String::new());
        }
    }
    Some(format!("/{}", kept.join("/")))
}

/// Whether a `%` lacks its two digits. Envoy's result then depends on the characters that follow.
pub(crate) fn has_broken_escape(path: &str) -> bool {
    path.split('%').skip(1).any(|rest| escaped(rest).is_none())
}

fn canonical_segment(segment: &str) -> Option<String> {
    let mut result = String::new();
    let mut rest = segment;
    while let Some(character) = rest.chars().next() {
        rest = &rest[character.len_utf8()..];
        match escaped(rest).filter(|_| character == '%') {
            Some(0) => return None,
            Some(byte) if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) => {
                result.push(char::from(byte));
                rest = &rest[2..];
            }
            _ if "\"<>^`{|}".contains(character) => {
                result.push_str(&format!("%{:02X}", u32::from(character)));
            }
            _ => result.push(character),
        }
    }
    Some(result)
}

/// Replaces each escape with its character.
pub(crate) fn unescape(text: &str) -> String {
    let mut parts = text.split('%');
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        if let Some(byte) = escaped(part) {
            result.push(char::from(byte));
            result.push_str(&part[2..]);
        } else {
            result.push('%');
            result.push_str(part);
        }
    }
    result
}

fn escaped(digits: &str) -> Option<u8> {
    let digits = digits.get(..2).filter(|digits| !digits.starts_with('+'))?;
    u8::from_str_radix(digits, 16).ok()
}
