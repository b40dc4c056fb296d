//! A checksum for the JSON objects in a decision store. A flipped bit could otherwise turn a rollback into another valid decision.
//!
//! The checksum is the last member of the object, and covers the text before it. An earlier release ignores it, and drops it with
//! its next write.

use crate::configuration::digest;

const MEMBER: &[u8] = br#","checksum":""#;
const DIGITS: usize = 16;
const END: &[u8] = br#""}"#;

/// `object` must have at least one member.
pub(super) fn with_checksum(mut object: Vec<u8>) -> Vec<u8> {
    object.pop();
    let digits = digits_of(&object);
    [&object[..], MEMBER, digits.as_bytes(), END].concat()
}

/// An object without a checksum passes.
pub(super) fn has_wrong_checksum(object: &[u8]) -> bool {
    let Some(length) = object.len().checked_sub(MEMBER.len() + DIGITS + END.len()) else {
        return false;
    };
    let (covered, last_member) = object.split_at(length);
    let digits = last_member.strip_prefix(MEMBER);
    digits.is_some_and(|digits| !digits.starts_with(digits_of(covered).as_bytes()))
}

fn digits_of(text: &[u8]) -> String {
    format!("{:016x}", digest([text]))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn no_flipped_bit_changes_a_member_unnoticed() {
        let stored = with_checksum(br#"{"base":"00ff","step":1}"#.to_vec());
        assert!(!has_wrong_checksum(&stored));
        for bit in 0..stored.len() * 8 {
            let mut damaged = stored.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            if !has_wrong_checksum(&damaged)
                && let Ok(value) = serde_json::from_slice::<Value>(&damaged)
            {
                assert!(value["base"] == "00ff" && value["step"] == 1, "bit {bit}");
            }
        }
    }
}
