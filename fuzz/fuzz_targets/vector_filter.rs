//! Any bytes as a filter of VSIM and as the attributes of an element: an error, or a verdict that parentheses do not change.
//!
//! Up to the first zero the input is the filter, behind it the attributes.

#![no_main]

use libfuzzer_sys::fuzz_target;
use redoubt_store::vectors::Filter;

fuzz_target!(|input: &[u8]| {
    let end = input.iter().position(|byte| *byte == 0).unwrap_or(input.len());
    let (text, attributes) = (&input[..end], input.get(end + 1..).unwrap_or_default());
    let Ok(filter) = Filter::parse(text) else { return };
    let enclosed = Filter::parse(&[b"(", text, b")"].concat()).expect("a filter in parentheses is one");
    for attributes in [attributes, br#"{"a":1,"b":"x","c":[1,"x"],"d":null}"#] {
        assert_eq!(filter.accepts(attributes), enclosed.accepts(attributes));
    }
});
