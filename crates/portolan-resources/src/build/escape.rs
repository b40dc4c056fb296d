//! Escapes for text that Envoy would otherwise read as a format, or copy into a response unchecked.

/// Envoy rewrites `%NAME(…)%` for these commands in the value of a header, and decodes the JSON in the parentheses. It does so
/// before it reads `%%`, so the decoded text can bring a command or a line break (`HeaderParser::translateMetadataFormat` and
/// `translatePerRequestState`).
const REWRITTEN_COMMANDS: [&str; 3] =
    ["UPSTREAM_METADATA", "DYNAMIC_METADATA", "PER_REQUEST_STATE"];

/// No filter sets this key, and a command without a value has no output in a header.
const COMMAND_WITHOUT_OUTPUT: &str = "%FILTER_STATE(portolan.none:PLAIN)%";

/// The format of a header value whose output is exactly `text`.
pub(super) fn literal_format(text: &str) -> String {
    if !text.contains('%') {
        return text.to_owned();
    }
    let mut format = text.replace('%', "%%");
    for command in REWRITTEN_COMMANDS {
        // Envoy's rewrite needs the parenthesis directly behind the name.
        let start = format!("%{command}(");
        let separated = format!("%{command}{COMMAND_WITHOUT_OUTPUT}(");
        format = format.replace(&start, &separated);
    }
    format
}

/// Replaces CR, LF and NUL by a space, as RFC 9110, section 5.5, prescribes for the value of a header.
pub(super) fn on_one_line(text: &str) -> String {
    text.replace(['\r', '\n', '\0'], " ")
}

/// Percent-encodes the characters that end the name of a header, or that join its line to the previous one.
///
/// Envoy checks the names in a request, but writes those in a response as they are. There the name `x-user: admin` would set
/// `x-user`. A CR, LF or NUL and a colon at the start stay, because Envoy NACKs them, and the checks report them.
pub(super) fn response_header_name(name: &str) -> String {
    let mut escaped = String::with_capacity(name.len());
    for (at, character) in name.char_indices() {
        let needs_escape = match character {
            '\r' | '\n' | '\0' => false,
            ':' => at > 0,
            _ => character == ' ' || character.is_ascii_control(),
        };
        if needs_escape {
            escaped += &format!("%{:02x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Percent-encodes the characters that a path cannot contain (RFC 3986, section 3.3). Envoy copies a replacement into the request line
/// unchanged, where a space ends the target and a `?` starts the query.
pub(super) fn escaped_path(path: &str) -> String {
    percent_encoded(path, b"")
}

/// Like [`escaped_path`], for the end of a `location`, which can have a query and a fragment.
pub(super) fn escaped_location(path: &str) -> String {
    percent_encoded(path, b"?#")
}

fn percent_encoded(text: &str, also_allowed: &[u8]) -> String {
    let bytes = text.as_bytes();
    let mut encoded = String::with_capacity(text.len());
    for (at, &byte) in bytes.iter().enumerate() {
        let starts_escape = matches!(&bytes[at..], [b'%', high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit());
        let is_allowed = byte.is_ascii_alphanumeric()
            || b"/-._~!$&'()*+,;=:@".contains(&byte)
            || also_allowed.contains(&byte);
        if is_allowed || starts_escape {
            encoded.push(char::from(byte));
        } else {
            encoded += &format!("%{byte:02X}");
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_envoy_rewrites_is_separated_from_its_parenthesis() {
        assert_eq!(
            literal_format(r#"%DYNAMIC_METADATA(["\u0025ENVIRONMENT(KEY)\u0025"])%"#),
            r#"%%DYNAMIC_METADATA%FILTER_STATE(portolan.none:PLAIN)%(["\u0025ENVIRONMENT(KEY)\u0025"])%%"#
        );
        for command in ["UPSTREAM_METADATA", "PER_REQUEST_STATE"] {
            let format = literal_format(&format!("%{command}(a)% %%{command}(b)%"));
            assert!(!format.contains(&format!("{command}(")), "{format}");
        }
    }

    #[test]
    fn the_name_of_a_response_header_cannot_end_early() {
        assert_eq!(response_header_name("x-user: admin"), "x-user%3a%20admin");
        assert_eq!(response_header_name("\tx"), "%09x");
        for unchanged in ["X-Share_1.%", ":status", "a\r\nb"] {
            assert_eq!(response_header_name(unchanged), unchanged);
        }
    }

    #[test]
    fn other_values_only_get_their_percent_signs_doubled() {
        for text in [
            "",
            "a",
            "100% %PROTOCOL%",
            "DYNAMIC_METADATA(a) %DYNAMIC_METADATA%",
        ] {
            assert_eq!(literal_format(text), text.replace('%', "%%"));
        }
    }

    #[test]
    fn a_path_is_percent_encoded_once() {
        for (text, path, location) in [
            ("/menü card", "/men%C3%BC%20card", "/men%C3%BC%20card"),
            ("/men%C3%bc", "/men%C3%bc", "/men%C3%bc"),
            ("/100%/%4", "/100%25/%254", "/100%25/%254"),
            ("/a?b=c#d", "/a%3Fb=c%23d", "/a?b=c#d"),
            ("/\\a\r\n", "/%5Ca%0D%0A", "/%5Ca%0D%0A"),
            ("/v1/a:b;c=@~", "/v1/a:b;c=@~", "/v1/a:b;c=@~"),
        ] {
            assert_eq!(escaped_path(text), path);
            assert_eq!(escaped_location(text), location);
        }
    }
}
