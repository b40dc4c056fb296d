//! FNV-1a, for hashes that must be equal in all processes and releases. The hashers of the standard library are not.
//!
//! Stored data and messages contain these hashes. A peer can easily make two inputs collide.

/// The hash with 32 bits.
#[inline]
pub fn fnv32(bytes: impl IntoIterator<Item = u8>) -> u32 {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    bytes.into_iter().fold(0x811c_9dc5, step)
}

/// The hash with 64 bits.
#[inline]
pub fn fnv64(bytes: impl IntoIterator<Item = u8>) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.into_iter().fold(0xcbf2_9ce4_8422_2325, step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hashes_are_those_of_the_specification() {
        assert_eq!(fnv32("foobar".bytes()), 0xbf9c_f968);
        assert_eq!(fnv64("foobar".bytes()), 0x8594_4171_f739_67e8);
    }
}
