/// Up to this number of names, the keys cost more than they save.
const FEW: usize = 32;

/// Sorts the names of a request.
///
/// Names often have a long common prefix. Comparing the next bytes as a number decides most of their order, and is several
/// times faster than comparing the names.
pub(super) fn sort_names<S: Ord>(names: &mut [S], bytes: impl Fn(&S) -> &[u8]) {
    if names.len() <= FEW {
        return names.sort_unstable();
    }
    if names.is_sorted() {
        return;
    }
    let mut prefix = bytes(&names[0]);
    for name in names.iter().map(&bytes) {
        if !name.starts_with(prefix) {
            prefix = &prefix[..prefix.iter().zip(name).take_while(|(a, b)| a == b).count()];
        }
    }
    let skipped = prefix.len();
    let key = |name: &S| {
        let rest = &bytes(name)[skipped..];
        let padded = || core::array::from_fn(|at| rest.get(at).copied().unwrap_or(0));
        u64::from_be_bytes(rest.first_chunk().copied().unwrap_or_else(padded))
    };
    names.sort_by_cached_key(key);
    for equal_keys in names.chunk_by_mut(|a, b| key(a) == key(b)) {
        equal_keys.sort_unstable();
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn names_with_equal_keys_or_without_a_key_are_sorted() {
        let parts = ["é", "", "aaaaaaaa", "\0", "è", "b"];
        for prefix in ["", "outbound|"] {
            let name = |i: usize| {
                format!(
                    "{prefix}{}{}{}",
                    parts[i % 6],
                    parts[i / 6 % 6],
                    parts[i / 36]
                )
            };
            let mut names: Vec<_> = (0..216).map(name).collect();
            sort_names(&mut names, |name| name.as_bytes());
            assert!(names.is_sorted());
        }
    }
}
