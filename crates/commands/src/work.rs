//! Estimates of the elements that a call visits, for rows with `ALL_ELEMENTS`. A move to another thread takes as long as thousands of
//! elements, so a short call on a large key must not look long.

use crate::args::Args;

/// Returns the number of elements that a call visits at most, given the sizes of the keys that it reads.
pub type WorkEstimate = fn(&Args<'_>, &[usize]) -> usize;

/// Counts all elements of all keys.
pub(crate) fn all_keys(_: &Args<'_>, sizes: &[usize]) -> usize {
    sizes.iter().sum()
}

/// Counts a look-up in each key for each member of the smallest.
pub(crate) fn intersection(_: &Args<'_>, sizes: &[usize]) -> usize {
    sizes.iter().min().map_or(0, |size| size.saturating_mul(sizes.len()))
}

/// Counts a look-up in each key for each member of the first.
pub(crate) fn difference(_: &Args<'_>, sizes: &[usize]) -> usize {
    sizes.first().map_or(0, |size| size.saturating_mul(sizes.len()))
}

/// Counts the places between the two indexes that follow the key.
pub(crate) fn index_range(args: &Args<'_>, sizes: &[usize]) -> usize {
    let index = |at: usize| usize::try_from(crate::number::parse_i64(args.words().get(at)?)?).ok();
    let places = index(2).zip(index(3)).map_or(usize::MAX, |(start, end)| start.abs_diff(end) + 1);
    places.min(all_keys(args, sizes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_calls_on_large_keys_are_short() {
        let cases: [(&str, &[usize], usize); 7] = [
            ("SUNION a b", &[9000, 2], 9002),
            ("SINTER a b", &[9000, 2], 4),
            ("ZDIFF 2 b a", &[2, 9000], 4),
            ("ARSCAN a 19 10", &[9000], 10),
            ("BITCOUNT a 0 -1", &[9000], 9000),
            ("SORT a BY nosort LIMIT 0 10", &[9000], 10),
            ("SORT a LIMIT 0 10", &[9000], 9000),
        ];
        for (call, sizes, expected) in cases {
            let words: Vec<&[u8]> = call.split(' ').map(str::as_bytes).collect();
            let command = crate::table::table().lookup(words[0]).expect("it is a command");
            assert_eq!((command.spec.work)(&Args::new(&words), sizes), expected, "{call}");
        }
    }
}
