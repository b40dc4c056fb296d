use proptest::prelude::*;
use proptest::sample::Index;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, skip_field,
};

use super::*;

type Field<'a> = (u32, Value<'a>, &'a [u8]);

/// The first field according to prost, which also decides its validity and its length.
fn first_of_prost(message: &[u8]) -> Option<Field<'_>> {
    let mut rest = message;
    let (number, wire) = decode_key(&mut rest).ok()?;
    let content = rest;
    skip_field(wire, number, &mut rest, DecodeContext::default()).ok()?;
    let mut content = &content[..content.len() - rest.len()];
    let value = match wire {
        WireType::Varint => Value::Varint(decode_varint(&mut content).unwrap()),
        WireType::SixtyFourBit => Value::Fixed64(u64::from_le_bytes(content.try_into().unwrap())),
        WireType::ThirtyTwoBit => Value::Fixed32(u32::from_le_bytes(content.try_into().unwrap())),
        WireType::LengthDelimited => {
            decode_varint(&mut content).unwrap();
            Value::Bytes(content)
        }
        WireType::StartGroup | WireType::EndGroup => Value::Group,
    };
    Some((number, value, &message[..message.len() - rest.len()]))
}

/// Both readers return the same fields, and then an error (`None`) or the end.
fn assert_like_prost(message: &[u8]) {
    let (mut theirs, mut rest) = (Vec::new(), message);
    while !rest.is_empty() {
        let field = first_of_prost(rest);
        rest = field.map_or(&[], |(_, _, encoded)| &rest[encoded.len()..]);
        theirs.push(field);
    }
    let ours: Vec<_> = fields(message).encoded().map(Result::ok).collect();
    assert_eq!(ours, theirs, "{message:x?}");
}

/// The values at the limits of the encoding are more frequent than others.
fn any_number() -> impl Strategy<Value = u64> {
    let near_a_power = (0..64, 0..2_u64).prop_map(|(bits, less)| (1_u64 << bits) - less);
    prop_oneof![near_a_power, Just(u64::MAX), any::<u64>()]
}

fn any_message() -> impl Strategy<Value = Vec<u8>> {
    let number = || prop_oneof![1..20_u32, 1..1_u32 << 29, Just((1 << 29) - 1)];
    let field = |number, wire, content: &[u8]| {
        let mut field = Vec::new();
        encode_key(number, wire, &mut field);
        [&field, content].concat()
    };
    let varint = |number| {
        let mut varint = Vec::new();
        encode_varint(number, &mut varint);
        varint
    };
    let bytes = prop::collection::vec(any::<u8>(), 0..200);
    let content = prop_oneof![
        any_number().prop_map(move |number| (WireType::Varint, varint(number))),
        any::<[u8; 8]>().prop_map(|bytes| (WireType::SixtyFourBit, bytes.to_vec())),
        any::<[u8; 4]>().prop_map(|bytes| (WireType::ThirtyTwoBit, bytes.to_vec())),
        bytes.prop_map(move |bytes| {
            let content = [varint(bytes.len() as u64), bytes].concat();
            (WireType::LengthDelimited, content)
        }),
    ];
    let plain = (number(), content).prop_map(move |(n, (wire, content))| field(n, wire, &content));
    let nested = plain.prop_recursive(3, 8, 3, move |inner| {
        (number(), prop::collection::vec(inner, 0..3)).prop_map(move |(n, inner)| {
            let start = field(n, WireType::StartGroup, &inner.concat());
            [start, field(n, WireType::EndGroup, b"")].concat()
        })
    });
    prop::collection::vec(nested, 0..5).prop_map(|fields| fields.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(portolan_cases::count(2_000)))]

    #[test]
    fn valid_and_damaged_messages_are_read_as_prost_reads_them(
        mut message in any_message(),
        damage in prop::collection::vec((any::<Index>(), any::<u8>()), 1..3),
        end: Index,
    ) {
        prop_assert!(fields(&message).all(|field| field.is_ok()));
        assert_like_prost(&message);
        assert_like_prost(&message[..end.index(message.len() + 1)]);
        for (at, byte) in damage {
            let at = at.index(message.len() + 1);
            assert_like_prost(&[&message[..at], &[byte], &message[at..]].concat());
            if let Some(original) = message.get_mut(at) {
                *original = byte;
            }
            assert_like_prost(&message);
        }
    }

    #[test]
    fn packed_numbers_are_read_as_prost_writes_them(numbers in prop::collection::vec(any_number(), 0..5)) {
        let mut content = Vec::new();
        numbers.iter().for_each(|number| encode_varint(*number, &mut content));
        let read: Result<Vec<_>, _> = packed(&content, Wire::Varint).collect();
        prop_assert_eq!(read, Ok(numbers.into_iter().map(Value::Varint).collect()));
    }
}

#[test]
fn all_messages_of_two_bytes_are_read_as_prost_reads_them() {
    (0..=u16::MAX).for_each(|bytes| assert_like_prost(&bytes.to_le_bytes()));
}

/// Random damage seldom produces overlong encodings, or numbers just above a limit.
#[test]
fn long_keys_numbers_and_lengths_are_read_as_prost_reads_them() {
    let prefixes: [&[u8]; 5] = [b"", b"\x88", b"\xf8", b"\x08", b"\x0a"];
    for (prefix, len) in prefixes.iter().flat_map(|p| (0..12).map(move |n| (p, n))) {
        for (filler, last) in (0..0x80).flat_map(|last| [(0x80, last), (0xff, last)]) {
            assert_like_prost(&[prefix, &vec![filler; len][..], &[last, 0]].concat());
        }
    }
}

#[test]
fn the_depth_of_groups_is_limited() {
    let nested = |depth| [b"\x0b".repeat(depth), b"\x0c".repeat(depth)].concat();
    assert!(fields(&nested(100)).eq([Ok((1, Value::Group))]));
    for depth in [100, 101, 1_000_000] {
        assert_like_prost(&nested(depth));
    }
}

#[test]
fn an_error_has_its_reason_and_its_position() {
    let long = b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02";
    for (message, expected) in [
        (&b"\x08"[..], "a number that is cut off at byte 1"),
        (long, "a number of more than 64 bits at byte 1"),
        (
            b"\x12\x05a",
            "a field that is longer than the message at byte 2",
        ),
        (
            b"\x0d\x00",
            "a field that is longer than the message at byte 1",
        ),
        (
            b"\x08\x01\x02\x00",
            "a field with an invalid number at byte 2",
        ),
        (b"\x08\x01\x0f", "a field of unknown wire type at byte 2"),
        (b"\x08\x01\x0b\x08\x01", "a group without an end at byte 2"),
        (b"\x0b\x14", "the end of a group that is not open at byte 1"),
        (&[0x0b; 101], "more than 100 nested groups at byte 100"),
    ] {
        let last = fields(message).last().unwrap();
        assert_eq!(last.unwrap_err().to_string(), expected);
    }
    let short: Vec<_> = packed(b"\x01\x00\x00\x00\x02", Wire::Fixed32).collect();
    assert_eq!(short, [Ok(Value::Fixed32(1)), Err(Fault::ShortField.at(4))]);
}

#[test]
fn a_field_of_another_wire_type_is_ignored() {
    let message = b"\x0a\x01a\x0a\x01b\x08\x07\x0b\x0a\x01c\x0c";
    assert_eq!(last(message, 1, Wire::Bytes), Ok(Some(Value::Bytes(b"b"))));
    assert_eq!(last(message, 1, Wire::Varint), Ok(Some(Value::Varint(7))));
    assert_eq!(last(message, 2, Wire::Bytes), Ok(None));
    assert!(repeated(message, 1).eq([b"a", b"b"]));
}
