use core::hash::BuildHasher;

use bytes::Bytes;
use foldhash::quality::FixedState;

/// Fingerprint of the names of a SotW request, whatever their order.
///
/// Clients repeat all names with every ACK. With an equal fingerprint they need not be read. A client that crafts two lists with the
/// same fingerprint only affects its own stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fingerprint(u64);

impl Fingerprint {
    pub(crate) fn of(names: &[Bytes]) -> Self {
        let hasher = FixedState::default();
        let names = names.iter().map(|name| hasher.hash_one(&name[..]));
        Self(names.fold(0, u64::wrapping_add))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn of(names: &[&str]) -> Fingerprint {
        let names: Vec<_> = names
            .iter()
            .map(|n| Bytes::copy_from_slice(n.as_bytes()))
            .collect();
        Fingerprint::of(&names)
    }

    #[test]
    fn the_fingerprint_depends_on_repetitions_but_not_on_the_order() {
        assert_eq!(of(&["a", "b"]), of(&["b", "a"]));
        assert_ne!(of(&["a"]), of(&["b"]));
        assert_ne!(of(&["a", "a"]), of(&["b", "b"]));
        assert_ne!(of(&["a", "a"]), of(&["a"]));
        assert_ne!(of(&[]), of(&[""]));
    }
}
