//! Any bytes as the query of FT.SEARCH, in both dialects: an error, or a well-formed reply.

#![no_main]

mod index;

use libfuzzer_sys::fuzz_target;
use redoubt_store::search::SearchKind;

fuzz_target!(|query: &[u8]| {
    for dialect in [b"1", b"2"] {
        index::check(SearchKind::Search, &[query, b"WITHSCORES", b"DIALECT", dialect]);
    }
});
