//! Sizes on the command line.

const UNITS: [(&str, usize); 2] = [("KiB", 1 << 10), ("MiB", 1 << 20)];

/// Parses a positive size such as `65536`, `64KiB` or `16MiB`.
pub(super) fn bytes(text: &str) -> Result<usize, &'static str> {
    let mut units = UNITS.into_iter();
    let with_unit = units.find_map(|(unit, factor)| Some((text.strip_suffix(unit)?, factor)));
    let (number, factor) = with_unit.unwrap_or((text, 1));
    let number = number.parse::<usize>().ok();
    match number.and_then(|number| number.checked_mul(factor)) {
        Some(bytes) if bytes > 0 => Ok(bytes),
        _ => Err("expected a positive size, such as 65536, 64KiB or 16MiB"),
    }
}

#[cfg(test)]
mod tests {
    use super::bytes;

    #[test]
    fn a_size_is_a_positive_number_with_an_optional_unit() {
        assert_eq!(bytes("100"), Ok(100));
        assert_eq!(bytes("2KiB"), Ok(2048));
        assert_eq!(bytes("4MiB"), Ok(4_194_304));
        for invalid in ["", "0", "MiB", "-1", "4MB", "18446744073709551615KiB"] {
            assert!(bytes(invalid).is_err(), "{invalid}");
        }
    }
}
