//! The scalars and enums of a `TypedStruct`.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use portolan_types::prost_types::Value;
use portolan_types::prost_types::field_descriptor_proto::Type;
use portolan_types::prost_types::value::Kind;
use prost::encoding::{WireType, encode_varint};

use super::problem::StructFault::{self, Invalid};
use super::quoted;
use super::schema::Field;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

pub(super) fn wire_type(kind: Type) -> WireType {
    match kind {
        Type::Double | Type::Fixed64 | Type::Sfixed64 => WireType::SixtyFourBit,
        Type::Float | Type::Fixed32 | Type::Sfixed32 => WireType::ThirtyTwoBit,
        Type::String | Type::Bytes | Type::Message | Type::Group => WireType::LengthDelimited,
        _ => WireType::Varint,
    }
}

/// Appends a value without its key. Null is the default.
pub(super) fn scalar(field: &Field, value: &Value, out: &mut Vec<u8>) -> Result<(), StructFault> {
    let json = match &value.kind {
        None | Some(Kind::NullValue(_)) => {
            out.extend(match wire_type(field.kind) {
                WireType::SixtyFourBit => &[0; 8][..],
                WireType::ThirtyTwoBit => &[0; 4],
                _ => &[0],
            });
            return Ok(());
        }
        Some(json) => json,
    };
    let zigzag = |number: i64| ((number << 1) ^ (number >> 63)) as u64;
    match field.kind {
        Type::Double => out.extend(real(json)?.to_le_bytes()),
        Type::Float => out.extend((real(json)? as f32).to_le_bytes()),
        Type::Int32 => encode_varint(i64::from(integer::<i32>(json)?) as u64, out),
        Type::Int64 => encode_varint(integer::<i64>(json)? as u64, out),
        Type::Sint32 => encode_varint(zigzag(integer::<i32>(json)?.into()), out),
        Type::Sint64 => encode_varint(zigzag(integer(json)?), out),
        Type::Uint32 => encode_varint(integer::<u32>(json)?.into(), out),
        Type::Uint64 => encode_varint(integer(json)?, out),
        Type::Sfixed32 => out.extend(integer::<i32>(json)?.to_le_bytes()),
        Type::Sfixed64 => out.extend(integer::<i64>(json)?.to_le_bytes()),
        Type::Fixed32 => out.extend(integer::<u32>(json)?.to_le_bytes()),
        Type::Fixed64 => out.extend(integer::<u64>(json)?.to_le_bytes()),
        Type::Bool => out.push(boolean(json)?.into()),
        Type::Enum => encode_varint(i64::from(choice(field, json)?) as u64, out),
        Type::String | Type::Message | Type::Group => with_length(text(json)?.as_bytes(), out),
        Type::Bytes => {
            let standard = text(json)?.replace('-', "+").replace('_', "/");
            let bytes = BASE64.decode(standard);
            with_length(&bytes.map_err(|_| Invalid("must be Base64"))?, out);
        }
    }
    Ok(())
}

fn with_length(bytes: &[u8], out: &mut Vec<u8>) {
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn text(json: &Kind) -> Result<&str, StructFault> {
    match json {
        Kind::StringValue(text) => Ok(text),
        _ => Err(Invalid("must be a string")),
    }
}

fn boolean(json: &Kind) -> Result<bool, StructFault> {
    let flag = match json {
        Kind::BoolValue(value) => Some(*value),
        Kind::StringValue(text) => quoted::boolean(text),
        _ => None,
    };
    flag.ok_or(Invalid("must be true or false"))
}

fn real(json: &Kind) -> Result<f64, StructFault> {
    let number = match json {
        Kind::NumberValue(number) => Some(*number),
        Kind::StringValue(text) => quoted::real(text),
        _ => None,
    };
    number.ok_or(Invalid("must be a number"))
}

fn integer<T: TryFrom<i128>>(json: &Kind) -> Result<T, StructFault> {
    let number = match json {
        Kind::NumberValue(number) if number.fract() == 0.0 => Some(*number as i128),
        Kind::StringValue(text) => quoted::integer(text),
        _ => None,
    };
    let number = number.and_then(|number| T::try_from(number).ok());
    number.ok_or(Invalid("must be an integer in the range of its type"))
}

fn choice(field: &Field, json: &Kind) -> Result<i32, StructFault> {
    let Kind::StringValue(name) = json else {
        return integer(json).map_err(|_| Invalid("must be the name of a value of its enum"));
    };
    let number = field.enum_number(name).or_else(|| name.parse().ok());
    number.ok_or(StructFault::UnknownValue)
}
