//! Expressions and what Redis 8.2 makes of them.

use super::{Filter, SyntaxError};
use proptest::prelude::*;

const ATTRIBUTES: &[u8] =
    br#"{"y":1990,"g":"xyz","l":[1,2,"q"],"t":true,"f":false,"n":null,"o":{"y":1},"s":"12","e":""}"#;

fn holds(expression: &str) -> bool {
    Filter::parse(expression.as_bytes()).expect(expression).accepts(ATTRIBUTES)
}

/// Expressions that hold for `ATTRIBUTES`.
const TRUE: &[&str] = &[
    ".y == 1990",
    ".y>=1990 and .y<2001",
    ".g == \"xyz\"",
    ".g",
    ".t",
    "not .f",
    "! .f",
    "not .n",
    "1 in .l",
    "'q' in .l",
    "'y' in .g",
    ".g in ['xyz','zz']",
    ".g in 'wxyz'",
    ".s == 12",
    ".s + 1 == 13",
    ".g + 1 == 1",
    ".y -90 == 1900",
    ".y + -90 == 1900",
    ".y / 2 == 995",
    "2 ** 3 ** 2 == 512",
    "1 + 2 * 3 == 7",
    "10 - 2 - 3 == 5",
    "2 * 3 ** 2 == 18",
    "1 or 0 and 0",
    "1 || 0 && 0",
    "5 / 0 > 1",
    "'abc' < 5",
    "'12' == 12",
    ".l",
    ".n == null",
    ".t == 1",
    "'x' == 0",
    "'0'",
    "null == null",
    "null < 1",
    "[0] == 0",
    "[] == [0]",
    "'1' in [1]",
    "-2 ** 2 == 4",
    "7 % -3 == 1",
    "7.5 % 2 == 1.5",
    "2 == 0 in [0]",
    "2 in [1] == 0",
    "3 - 1 in [2] == 1",
    "1--1 == 2",
    "(1)-1 == 0",
    "5. == 5",
    "1 in[1]",
    "1 in [1,]",
    "1 and(1)",
    "1and 1",
    "not(0)",
    "not (not 1)",
    "'' in 'abc'",
    "' 12' == 12",
    "'0x10' == 16",
    "0/0",
];

/// Expressions that do not.
const FALSE: &[&str] = &[
    ".y > 1990",
    ".n",
    ".o",
    "not .o",
    ".missing == 1",
    "not (.missing == 1)",
    "1 or .missing",
    "0",
    "''",
    ".y in 5",
    ".y-90 == 1900",
    "(1 or 0) and 0",
    "5 % 0 > 1",
    "'abc' < 'abd'",
    ".n == 0",
    "null == ''",
    "[1] == 1",
    "not 0 > 3",
    "not 2 ** 2",
    "2 > 1 == 2",
    "1 == 2 > 1",
    "12 in '123'",
    "[1] in [1]",
    "not []",
    "'12' == '12.0'",
    "'12abc' == 12",
];

#[test]
fn expressions_hold_as_in_redis() {
    TRUE.iter().for_each(|expression| assert!(holds(expression), "{expression}"));

    FALSE.iter().for_each(|expression| assert!(!holds(expression), "{expression}"));
}

#[test]
fn faults_are_told_with_what_follows_them() {
    let faults = [
        (".g == x", ".g == x"),
        ("", ""),
        (".y = 1990", " 1990"),
        (".y === 1990", " 1990"),
        (".y <> 1990", ".y <> 1990"),
        (".y & 1", " 1"),
        (".y 5", ".y 5"),
        ("== 5", "== 5"),
        ("()", "()"),
        ("'unterminated", "'unterminated"),
        ("[1,2", "[1,2"),
        ("1 in [1,[2]]", "[2]]"),
        ("1 in [1 2]", "2]"),
        ("1 in [1.5.2]", "]"),
        ("NOT 0", " 0"),
        ("1.2.3", "1.2.3"),
        ("1e == 1", " == 1"),
        ("0x10 == 16", "10 == 16"),
        ("not not 1", "not not 1"),
        ("1 # 2 3", "# 2 3"),
        ("1 ab 2 3", " 2 3"),
        ("1 => 2", " 2"),
        ("(1", "(1"),
        ("1)", "1)"),
        (".a.b", ".a.b"),
        ("- 1 < 0", "- 1 < 0"),
        ("1 ! 2", "1 ! 2"),
    ];
    for (expression, near) in faults {
        let error = Filter::parse(expression.as_bytes()).expect_err(expression);
        assert_eq!(error, SyntaxError { near: near.into() }, "{expression}");
    }
}

#[test]
fn nesting_has_no_end() {
    let deep = ["(".repeat(100_000), "1".into(), ")".repeat(100_000)].concat();
    assert!(holds(&deep));
}

proptest! {
    #[test]
    fn any_text_is_an_expression_or_an_error(text in "[ .a-c0-2\"'\\[\\](),+*/%!<>=&|-]{0,30}", attributes: Vec<u8>) {
        if let Ok(filter) = Filter::parse(text.as_bytes()) {
            filter.accepts(&attributes);
            filter.accepts(ATTRIBUTES);
        }
    }
}
