//! Any bytes as an expression of FT.AGGREGATE, whose values are then filtered, grouped and sorted: an error, or a well-formed reply.

#![no_main]

mod index;

use libfuzzer_sys::fuzz_target;
use redoubt_store::search::SearchKind;

fuzz_target!(|expression: &[u8]| {
    let line =
        "* APPLY ? AS a FILTER ? GROUPBY 2 @a @a REDUCE TOLIST 1 @a AS l REDUCE STDDEV 1 @a SORTBY 2 @a @l";
    let words = line.split(' ').map(|word| if word == "?" { expression } else { word.as_bytes() });
    index::check(SearchKind::Aggregate, &words.collect::<Vec<_>>());
});
