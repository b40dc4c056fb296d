//! Scalars and enums, by the rules of protobuf's JSON parser with the options that Envoy sets.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use portolan_resources::reflect::quoted;
use prost::encoding::{WireType, encode_varint};
use prost_reflect::{EnumDescriptor, Kind};

use crate::tree::{Node, Value};

/// The number of enum names in an error message.
const MAX_NAMES: usize = 12;

/// The length of the longest text that an error shows. A longer one can be a misplaced secret.
const MAX_SHOWN: usize = 24;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// Why a value is invalid.
pub(super) struct Reason {
    pub(super) with_value: String,
    /// For a value in a sensitive field.
    pub(super) without_value: String,
}

/// The text does not quote the value.
impl<T: Into<String>> From<T> for Reason {
    fn from(text: T) -> Self {
        let text = text.into();
        Self {
            with_value: text.clone(),
            without_value: text,
        }
    }
}

pub(super) fn wire_type(kind: &Kind) -> WireType {
    match kind {
        Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => WireType::SixtyFourBit,
        Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => WireType::ThirtyTwoBit,
        Kind::String | Kind::Bytes | Kind::Message(_) => WireType::LengthDelimited,
        _ => WireType::Varint,
    }
}

/// Appends a scalar without its key. Null is the default value. The error is the reason.
pub(super) fn scalar(kind: &Kind, node: &Node<'_>, out: &mut Vec<u8>) -> Result<(), Reason> {
    if node.is_null() {
        out.extend(match wire_type(kind) {
            WireType::SixtyFourBit => &[0; 8][..],
            WireType::ThirtyTwoBit => &[0; 4],
            _ => &[0],
        });
        return Ok(());
    }
    let zigzag = |number: i64| ((number << 1) ^ (number >> 63)) as u64;
    let signed = || integer(node, i32::MIN, i32::MAX);
    let large = || integer(node, i64::MIN, i64::MAX);
    match kind {
        Kind::Double => out.extend(real(node)?.to_le_bytes()),
        Kind::Float => {
            let number = real(node)?;
            if number.is_finite() && !(number as f32).is_finite() {
                return Err(must_be("a number in the range of 32 bits", node));
            }
            out.extend((number as f32).to_le_bytes());
        }
        Kind::Int32 => encode_varint(i64::from(signed()?) as u64, out),
        Kind::Int64 => encode_varint(large()? as u64, out),
        Kind::Sint32 => encode_varint(zigzag(signed()?.into()), out),
        Kind::Sint64 => encode_varint(zigzag(large()?), out),
        Kind::Uint32 => encode_varint(integer(node, 0, u32::MAX)?.into(), out),
        Kind::Uint64 => encode_varint(integer(node, 0, u64::MAX)?, out),
        Kind::Sfixed32 => out.extend(signed()?.to_le_bytes()),
        Kind::Sfixed64 => out.extend(large()?.to_le_bytes()),
        Kind::Fixed32 => out.extend(integer(node, 0, u32::MAX)?.to_le_bytes()),
        Kind::Fixed64 => out.extend(integer(node, 0, u64::MAX)?.to_le_bytes()),
        Kind::Bool => out.push(boolean(node)?.into()),
        Kind::Enum(choices) => encode_varint(i64::from(choice(choices, node)?) as u64, out),
        Kind::String | Kind::Message(_) => with_length(string(node)?.as_bytes(), out),
        Kind::Bytes => {
            let standard = string(node)?.replace('-', "+").replace('_', "/");
            let bytes = BASE64.decode(standard);
            with_length(&bytes.map_err(|_| "must be Base64 in one line")?, out);
        }
    }
    Ok(())
}

/// Whether an encoded scalar is -0.0.
pub(super) fn is_negative_zero(kind: &Kind, bytes: &[u8]) -> bool {
    match kind {
        Kind::Double => bytes == (-0.0_f64).to_le_bytes(),
        Kind::Float => bytes == (-0.0_f32).to_le_bytes(),
        _ => false,
    }
}

fn with_length(bytes: &[u8], out: &mut Vec<u8>) {
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// The reason for a wrong value. It shows the value if it is short.
pub(super) fn must_be(expected: &str, node: &Node<'_>) -> Reason {
    let found = match node.value.untagged() {
        Value::Int(number) => number.to_string(),
        Value::Number(text) if text.len() <= MAX_SHOWN => (*text).to_owned(),
        Value::Text(text) if text.len() <= MAX_SHOWN => format!("{text:?}"),
        _ => node.kind().to_owned(),
    };
    Reason {
        with_value: format!("must be {expected}, and is {found}"),
        without_value: format!("must be {expected}, and is {}", node.kind()),
    }
}

pub(super) fn string<'n>(node: &'n Node<'_>) -> Result<&'n str, Reason> {
    let found = node.kind();
    match &node.value {
        Value::Text(text) => Ok(text),
        Value::Tagged(tagged) => Ok(&tagged.0),
        // The same text is a string in YAML.
        Value::Number(text) if text.contains(['.', 'e', 'E']) => Ok(text),
        Value::Bool(_) | Value::Int(_) | Value::Number(_) => {
            Err(format!("must be a string, and is {found}; put it in quotes").into())
        }
        _ => Err(format!("must be a string, and is {found}").into()),
    }
}

fn boolean(node: &Node<'_>) -> Result<bool, Reason> {
    let flag = match node.value.untagged() {
        Value::Bool(value) => Some(*value),
        Value::Text(text) => quoted::boolean(text),
        _ => None,
    };
    flag.ok_or_else(|| must_be("true or false", node))
}

fn real(node: &Node<'_>) -> Result<f64, Reason> {
    let parse =
        |text: &str| quoted::real(text).or_else(|| Some(yaml_integer(text.trim_ascii())? as f64));
    let number = match node.value.untagged() {
        Value::Int(number) => Some(f64::from(*number)),
        Value::Number(text) => parse(text),
        Value::Text(text) => parse(text),
        _ => None,
    };
    number.ok_or_else(|| must_be("a number", node))
}

fn integer<T>(node: &Node<'_>, min: T, max: T) -> Result<T, Reason>
where
    T: TryFrom<i128> + std::fmt::Display,
{
    let parse = |text: &str| quoted::integer(text).or_else(|| yaml_integer(text));
    let number = match node.value.untagged() {
        Value::Int(number) => Some(i128::from(*number)),
        Value::Number(text) => parse(text),
        Value::Text(text) => parse(text),
        _ => None,
    };
    let number = number.and_then(|number| T::try_from(number).ok());
    number.ok_or_else(|| must_be(&format!("an integer from {min} to {max}"), node))
}

/// `0o17`, `0b11` and `1_000` are errors for Envoy, but have only one meaning, and Envoy gets the encoded number. A `TypedStruct`
/// cannot have them, because Envoy gets its text.
fn yaml_integer(text: &str) -> Option<i128> {
    let digits = text.trim_prefix(['-', '+']);
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', b'o' | b'O', ..] => (8, &digits[2..]),
        [b'0', b'b' | b'B', ..] => (2, &digits[2..]),
        [b'1'..=b'9', ..] => (10, digits),
        _ => return None,
    };
    let digits = Some(digits.replace('_', "")).filter(|digits| !digits.starts_with('+'))?;
    let magnitude = i128::from(u64::from_str_radix(&digits, radix).ok()?);
    Some(if text.starts_with('-') {
        -magnitude
    } else {
        magnitude
    })
}

/// The number of an enum value. Names are valid in any case.
fn choice(choices: &EnumDescriptor, node: &Node<'_>) -> Result<i32, Reason> {
    let named = node.text().and_then(|text| {
        let mut values = choices.values();
        let in_other_case = || values.find(|value| value.name().eq_ignore_ascii_case(text));
        choices.get_value_by_name(text).or_else(in_other_case)
    });
    let number = named.map(|value| value.number());
    let number = number.or_else(|| integer(node, i32::MIN, i32::MAX).ok());
    number.ok_or_else(|| {
        let found = match node.text() {
            Some(text) if text.len() > MAX_SHOWN => String::new(),
            Some(text) => format!(" {text:?}"),
            None => format!(" {}", node.kind()),
        };
        let names: Vec<_> = choices
            .values()
            .map(|value| value.name().to_owned())
            .collect();
        let more = if names.len() > MAX_NAMES { ", …" } else { "" };
        let names = names[..names.len().min(MAX_NAMES)].join(", ");
        Reason {
            with_value: format!("unrecognized enum value{found}; use one of {names}{more}"),
            without_value: format!("unrecognized enum value; use one of {names}{more}"),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::MAX_SHOWN;
    use crate::{ReadError, Reader};

    fn error_for_cluster_type(value: &str) -> String {
        let cluster = "'@type': type.googleapis.com/envoy.config.cluster.v3.Cluster";
        let text = format!("{cluster}\nname: web\ntype: {value}\n");
        match Reader::new().read("f", text.as_bytes()) {
            Err(ReadError::Invalid(problems)) => problems[0].to_string(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn an_unknown_enum_value_is_quoted_only_if_it_is_short() {
        let short = "x".repeat(MAX_SHOWN);
        let error = error_for_cluster_type(&short);
        assert!(error.contains(&format!("value {short:?}; use")), "{error}");

        let error = error_for_cluster_type(&"x".repeat(MAX_SHOWN + 1));
        let expected = "f:3:7: type: unrecognized enum value; use one of STATIC,";
        assert!(error.starts_with(expected), "{error}");
    }
}
