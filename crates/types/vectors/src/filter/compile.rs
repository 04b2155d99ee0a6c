//! Reading expressions: words and signs first, then their order (<https://en.wikipedia.org/wiki/Shunting_yard_algorithm>). Nothing here calls
//! itself, so no nesting is too deep.

use super::{FilterOperator, FilterStep, SyntaxError};
use crate::value::FilterValue;

/// Operators that are signs. Longer ones come first.
const SIGNS: [(&[u8], FilterOperator); 15] = [
    (b"**", FilterOperator::Power),
    (b"==", FilterOperator::Equal),
    (b"!=", FilterOperator::Different),
    (b"<=", FilterOperator::AtMost),
    (b">=", FilterOperator::AtLeast),
    (b"&&", FilterOperator::And),
    (b"||", FilterOperator::Or),
    (b"+", FilterOperator::Plus),
    (b"-", FilterOperator::Minus),
    (b"*", FilterOperator::Times),
    (b"/", FilterOperator::Over),
    (b"%", FilterOperator::Modulo),
    (b"<", FilterOperator::Less),
    (b">", FilterOperator::Greater),
    (b"!", FilterOperator::Not),
];

/// Operators that are words.
const WORDS: [(&[u8], FilterOperator); 4] = [
    (b"and", FilterOperator::And),
    (b"or", FilterOperator::Or),
    (b"not", FilterOperator::Not),
    (b"in", FilterOperator::In),
];

/// A token of a VSIM FILTER expression: an operand, an operator or a parenthesis.
enum FilterToken {
    Operand(FilterStep),
    Operator(FilterOperator),
    Open,
    Close,
}

/// Compiles a FILTER expression of VSIM into steps.
#[derive(Default)]
struct Compiler {
    steps: Vec<FilterStep>,
    /// Values that there are after the steps.
    depth: usize,
    /// Operators that wait for their right operand; `None` is an open parenthesis.
    waiting: Vec<Option<FilterOperator>>,
}

impl Compiler {
    fn operand(&mut self, step: FilterStep) {
        self.steps.push(step);
        self.depth += 1;
    }

    fn apply(&mut self, operator: FilterOperator) -> Option<()> {
        self.depth = (self.depth + 1).checked_sub(operator.operands()).filter(|depth| *depth > 0)?;
        self.steps.push(FilterStep::Apply(operator));
        Some(())
    }

    /// Pops and applies pending operators as long as `goes` is true for them, stopping at an open parenthesis.
    fn settle(&mut self, goes: impl Fn(FilterOperator) -> bool) -> Option<()> {
        while let Some(Some(operator)) = self.waiting.last().copied()
            && goes(operator)
        {
            self.waiting.pop();
            self.apply(operator)?;
        }
        Some(())
    }

    fn take(&mut self, token: FilterToken) -> Option<()> {
        match token {
            FilterToken::Operand(step) => self.operand(step),
            FilterToken::Open => self.waiting.push(None),
            FilterToken::Close => {
                self.settle(|_| true)?;
                self.waiting.pop()?;
            }
            FilterToken::Operator(operator) => {
                let level = operator.precedence();
                let is_right = operator == FilterOperator::Power;
                self.settle(|other| {
                    other.precedence() > level || (other.precedence() == level && !is_right)
                })?;
                self.waiting.push(Some(operator));
            }
        }
        Some(())
    }
}

/// Compiles a filter expression into the steps that evaluate it, in postfix order.
pub(super) fn compile(text: &[u8]) -> Result<Vec<FilterStep>, SyntaxError> {
    // A fault at the very end is told with the whole text, and so is one of order.
    let error = |near: &[u8]| SyntaxError { near: if near.is_empty() { text } else { near }.to_vec() };
    let (mut compiler, mut rest, mut is_behind_operand) = (Compiler::default(), text, false);
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() {
            break;
        }
        let token = token(&mut rest, is_behind_operand).ok_or_else(|| error(rest))?;
        is_behind_operand = matches!(token, FilterToken::Operand(_) | FilterToken::Close);
        compiler.take(token).ok_or_else(|| error(text))?;
    }
    let is_settled = compiler.settle(|_| true).is_some() && compiler.waiting.is_empty();
    if is_settled && compiler.depth == 1 { Ok(compiler.steps) } else { Err(error(text)) }
}

/// Removes the leading bytes that satisfy `is_of_kind` from `rest`, and returns them.
fn cut<'a>(rest: &mut &'a [u8], is_of_kind: impl Fn(u8) -> bool) -> &'a [u8] {
    let end = rest.iter().position(|byte| !is_of_kind(*byte)).unwrap_or(rest.len());
    let (front, behind) = rest.split_at(end);
    *rest = behind;
    front
}

/// Consumes and returns the next token. On `None`, `rest` begins after the fault, or at a character that begins no token.
fn token(rest: &mut &[u8], is_behind_operand: bool) -> Option<FilterToken> {
    let (first, second) = (*rest.first()?, rest.get(1).copied().unwrap_or(0));
    match first {
        b'0'..=b'9' => return constant(rest).map(|value| FilterToken::Operand(FilterStep::Constant(value))),
        b'-' if !is_behind_operand && second.is_ascii_digit() => {
            return constant(rest).map(|value| FilterToken::Operand(FilterStep::Constant(value)));
        }
        b'\'' | b'"' => return constant(rest).map(|value| FilterToken::Operand(FilterStep::Constant(value))),
        b'[' => return list(rest).map(|value| FilterToken::Operand(FilterStep::Constant(value))),
        b'.' => {
            *rest = &rest[1..];
            let name = cut(rest, |byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'));
            return Some(FilterToken::Operand(FilterStep::Attribute(name.into())));
        }
        b'(' | b')' => {
            *rest = &rest[1..];
            return Some(if first == b'(' { FilterToken::Open } else { FilterToken::Close });
        }
        _ => {}
    }
    if first.is_ascii_alphabetic() {
        let word = cut(rest, |byte| byte.is_ascii_alphabetic());
        if word == b"null" {
            return Some(FilterToken::Operand(FilterStep::Constant(FilterValue::Null)));
        }
        return WORDS
            .iter()
            .find(|(name, _)| *name == word)
            .map(|(_, operator)| FilterToken::Operator(*operator));
    }
    match SIGNS.iter().find(|(sign, _)| rest.starts_with(sign)) {
        Some((sign, operator)) => {
            *rest = &rest[sign.len()..];
            Some(FilterToken::Operator(*operator))
        }
        None => {
            cut(rest, |byte| b"+-*/%!()<>=|&".contains(&byte));
            None
        }
    }
}

/// Parses a number or a quoted string from the beginning of `rest`.
fn constant(rest: &mut &[u8]) -> Option<FilterValue<'static>> {
    let first = *rest.first()?;
    if matches!(first, b'\'' | b'"') {
        *rest = &rest[1..];
        let text = cut(rest, |byte| byte != first);
        *rest = rest.get(1..)?;
        return Some(FilterValue::Text(text.to_vec().into()));
    }
    let (whole, mut before) = (*rest, first);
    *rest = &rest[1..];
    while let Some(byte) = rest.first().copied()
        && (matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E')
            || (matches!(byte, b'+' | b'-') && matches!(before, b'e' | b'E')))
    {
        (before, *rest) = (byte, &rest[1..]);
    }
    let digits = str::from_utf8(&whole[..whole.len() - rest.len()]).ok()?;
    digits.parse().ok().map(FilterValue::Number)
}

/// Parses a list of numbers and strings in square brackets from the beginning of `rest`.
fn list(rest: &mut &[u8]) -> Option<FilterValue<'static>> {
    *rest = rest[1..].trim_ascii_start();
    let mut elements = Vec::new();
    while !rest.is_empty() && !rest.starts_with(b"]") {
        if !matches!(rest[0], b'-' | b'0'..=b'9' | b'\'' | b'"') {
            return None;
        }
        elements.push(constant(rest)?);
        *rest = rest.trim_ascii_start();
        match rest.strip_prefix(b",") {
            Some(behind) => *rest = behind.trim_ascii_start(),
            None if rest.starts_with(b"]") => {}
            None => return None,
        }
    }
    *rest = rest.get(1..)?;
    Some(FilterValue::List(elements.into()))
}
