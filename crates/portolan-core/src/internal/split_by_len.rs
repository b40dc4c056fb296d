/// Splits a list into lists with a total length of at most `max`. A longer item is a list by itself.
pub fn split_by_len<T>(
    items: impl IntoIterator<Item = T>,
    max: usize,
    len_of: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let mut chunks = vec![];
    let mut chunk = vec![];
    let mut len = 0;
    for item in items {
        let item_len = len_of(&item);
        if len + item_len > max && !chunk.is_empty() {
            chunks.push(std::mem::take(&mut chunk));
            len = 0;
        }
        len += item_len;
        chunk.push(item);
    }
    if !chunk.is_empty() {
        chunks.push(chunk);
    }
    chunks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_as_long_as_possible_and_never_empty() {
        let chunks = |lens: &[usize]| split_by_len(lens.iter().copied(), 10, |len| *len);
        assert_eq!(chunks(&[]), [[0; 0]; 0]);
        assert_eq!(chunks(&[4, 6, 1]), [vec![4, 6], vec![1]]);
        assert_eq!(chunks(&[11, 10, 12, 12]), [[11], [10], [12], [12]]);
    }
}
