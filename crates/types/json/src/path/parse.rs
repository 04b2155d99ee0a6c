//! Reads paths and expressions.

use super::expression::{ArithmeticOp, Comparison, Expression, Function};
use super::{Path, PathStep, PathSteps};
use crate::{Document, as_utf8};
use std::borrow::Cow;
use std::fmt;

/// Parentheses, calls and signs that may stand in each other.
const NESTING_MAX: usize = 64;
/// Filters that may stand in each other.
const FILTERS_MAX: usize = 6;
/// Operators of arithmetic in a path.
const OPERATORS_MAX: usize = 128;
/// Steps and operands of a path.
const PARTS_MAX: usize = 1 << 18;

const NAME: &str = "<string>, '*'";
const BRACKET: &str = "'<string>[,<string>,...]', '<number>', ['start:end:steps'], '*'";
const VALUE: &str = "decimal, from_current, from_root, boolean_true, boolean_false, null";
const END: &str = "EOI, '..'";
const LESS_NESTING: &str = "less nesting";
const SHORTER: &str = "a shorter path";
const FEWER_OPERATORS: &str = "fewer operators";

/// Syntax error in a JSONPath, with its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathError {
    position: usize,
    before: String,
    after: String,
    expected: &'static str,
}

impl PathError {
    /// True if the path is beyond a limit of the parser, and may otherwise be well formed.
    pub fn is_beyond_limit(&self) -> bool {
        [LESS_NESTING, SHORTER, FEWER_OPERATORS].contains(&self.expected)
    }
}

impl fmt::Display for PathError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PathError { position, before, after, expected } = self;
        write!(f, "Error occurred on position {position}, \"{before}")?;
        match after.is_empty() {
            true => f.write_str(" <<<<----")?,
            false => write!(f, " ---->>>> {after}")?,
        }
        write!(f, "\", expected one of the following: {expected}.")
    }
}

impl std::error::Error for PathError {}

/// Syntax error: the token that was expected here.
struct ExpectedToken(&'static str);

/// Result of a step of the JSONPath parser, with the expected token on failure.
type PathResult<T> = std::result::Result<T, ExpectedToken>;

pub(super) fn parse(text: &[u8]) -> std::result::Result<Path<'_>, PathError> {
    let mut parser = PathParser { text, at: 0, nesting: 0, filters: 0, operators: 0, parts: 0, constants: 0 };
    let legacy = !is_json_path(text);
    let read = if legacy { parser.legacy() } else { parser.expression() };
    let read = read.and_then(|expression| match parser.token() {
        None => Ok(expression),
        Some(_) => Err(ExpectedToken(END)),
    });
    read.map(|expression| Path { expression, legacy }).map_err(|ExpectedToken(expected)| {
        // Paths of the old kind are shown as what they mean.
        let root = match text {
            _ if !legacy => "",
            [b'.', ..] => "$",
            _ => "$.",
        };
        error(root, text, parser.at, expected)
    })
}

fn error(root: &str, text: &[u8], at: usize, expected: &'static str) -> PathError {
    /// Bytes that are shown on each side.
    const SHOWN: usize = 80;
    let show = |part: &[u8]| -> String {
        String::from_utf8_lossy(part)
            .chars()
            .map(|letter| if letter.is_control() { ' ' } else { letter })
            .collect()
    };
    let before = &text[at.saturating_sub(SHOWN)..at];
    PathError {
        position: root.len() + at,
        before: if at > SHOWN { show(before) } else { format!("{root}{}", show(before)) },
        after: show(&text[at..text.len().min(at + SHOWN)]),
        expected,
    }
}

/// True if the path has the JSONPath syntax: it begins with `$` or is a projection.
fn is_json_path(text: &[u8]) -> bool {
    match text {
        b"$" | [b'$', b'.' | b'[' | b'~', ..] | [b'(', ..] | [b'-' | b'+', b'$' | b'(', ..] => true,
        _ => {
            let name = text.iter().position(|byte| !byte.is_ascii_lowercase()).unwrap_or(text.len());
            text.get(name) == Some(&b'(') && Function::named(&text[..name]).is_some()
        }
    }
}

/// True if this byte may be part of a member name without quotes.
fn is_name(byte: u8) -> bool {
    matches!(byte, b'#' | b'$' | b'%' | b'+' | b'-' | b'/' | b'0'..=b':' | b'A'..=b'Z' | b'^'..=b'z')
}

/// Parser of a JSONPath and its expressions: the text, the position in it, and the counts that have limits.
struct PathParser<'p> {
    text: &'p [u8],
    at: usize,
    nesting: usize,
    filters: usize,
    operators: usize,
    parts: usize,
    constants: usize,
}

impl<'p> PathParser<'p> {
    fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    /// Skips white space, and returns the next byte without consuming it.
    fn token(&mut self) -> Option<u8> {
        while self.peek().is_some_and(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n')) {
            self.at += 1;
        }
        self.peek()
    }

    /// Skips white space, and consumes `sign` if it comes next. Returns true if it did.
    fn take(&mut self, sign: &str) -> bool {
        self.token();
        let found = self.text[self.at..].starts_with(sign.as_bytes());
        self.at += if found { sign.len() } else { 0 };
        found
    }

    fn expect(&mut self, sign: &str, expected: &'static str) -> PathResult<()> {
        if self.take(sign) { Ok(()) } else { Err(ExpectedToken(expected)) }
    }

    fn name(&mut self) -> &'p [u8] {
        let rest = &self.text[self.at..];
        let len = rest.iter().position(|byte| !is_name(*byte)).unwrap_or(rest.len());
        self.at += len;
        &rest[..len]
    }

    /// Counts a step or an operand.
    fn count_part(&mut self) -> PathResult<()> {
        self.parts += 1;
        if self.parts > PARTS_MAX { Err(ExpectedToken(SHORTER)) } else { Ok(()) }
    }

    /// Runs `read` one nesting level deeper.
    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> PathResult<T>) -> PathResult<T> {
        if self.nesting == NESTING_MAX {
            return Err(ExpectedToken(LESS_NESTING));
        }
        self.nesting += 1;
        let read = read(self);
        self.nesting -= 1;
        read
    }

    fn legacy(&mut self) -> PathResult<Expression<'p>> {
        let mut steps = PathSteps::new();
        if self.text == b"." {
            self.at += 1;
            return Ok(Expression::Query { root: true, steps });
        }
        let call = if self.peek() == Some(b'.') { None } else { self.segment(&mut steps)? };
        if call.or(self.steps(&mut steps)?).is_some() {
            return Err(ExpectedToken(END));
        }
        Ok(Expression::Query { root: true, steps })
    }

    /// Parses path steps into `steps` as long as there are any. If a function call ends them, returns the function and
    /// stops before its parenthesis.
    fn steps(&mut self, steps: &mut PathSteps<'p>) -> PathResult<Option<Function>> {
        loop {
            self.count_part()?;
            let end = self.at;
            match self.token() {
                Some(b'.') => {
                    self.at += 1;
                    if self.peek() == Some(b'.') {
                        self.at += 1;
                        steps.push(PathStep::Below);
                    }
                    if let Some(function) = self.segment(steps)? {
                        return Ok(Some(function));
                    }
                }
                Some(b'[') => self.bracket(steps)?,
                _ => {
                    self.at = end;
                    return Ok(None);
                }
            }
        }
    }

    /// Parses the segment after a dot.
    fn segment(&mut self, steps: &mut PathSteps<'p>) -> PathResult<Option<Function>> {
        match self.token() {
            Some(b'*') => {
                self.at += 1;
                steps.push(PathStep::All);
            }
            Some(b'[') => self.bracket(steps)?,
            _ => {
                let name = self.name();
                if name.is_empty() {
                    return Err(ExpectedToken(NAME));
                }
                if self.peek() == Some(b'(')
                    && let Some(function) = Function::named(name)
                {
                    return Ok(Some(function));
                }
                steps.push(PathStep::Member(Cow::Borrowed(name)));
            }
        }
        Ok(None)
    }

    fn bracket(&mut self, steps: &mut PathSteps<'p>) -> PathResult<()> {
        self.at += 1;
        let step = match self.token() {
            Some(b'*') => {
                self.at += 1;
                PathStep::All
            }
            Some(b'?') => {
                self.at += 1;
                if self.filters == FILTERS_MAX {
                    return Err(ExpectedToken(LESS_NESTING));
                }
                self.filters += 1;
                let mut filter = self.expression()?;
                filter.mark_constants(&mut self.constants);
                self.filters -= 1;
                PathStep::Filter(Box::new(filter))
            }
            Some(b'"' | b'\'') => {
                let first = self.string()?;
                if self.token() == Some(b',') {
                    let mut names = vec![first];
                    while self.take(",") {
                        self.count_part()?;
                        self.token();
                        names.push(self.string()?);
                    }
                    PathStep::Members(names)
                } else {
                    PathStep::Member(first)
                }
            }
            Some(b'-' | b':' | b'0'..=b'9') => self.elements()?,
            _ => return Err(ExpectedToken(BRACKET)),
        };
        steps.push(step);
        self.expect("]", "and, or, ']'")
    }

    /// Reads one number, several, or a range.
    fn elements(&mut self) -> PathResult<PathStep<'p>> {
        let start = if self.token() == Some(b':') { 0 } else { self.integer()? };
        if self.take(":") {
            let end = match self.token() {
                Some(b'-' | b'0'..=b'9') => Some(self.integer()?),
                _ => None,
            };
            let mut step = 1;
            if self.take(":")
                && let Some(b'-' | b'0'..=b'9') = self.token()
            {
                let at = self.at;
                step = usize::try_from(self.integer()?).unwrap_or(0);
                if step == 0 {
                    self.at = at;
                    return Err(ExpectedToken("pos_number"));
                }
            }
            return Ok(PathStep::Slice { start, end, step });
        }
        if self.token() != Some(b',') {
            return Ok(PathStep::Element(start));
        }
        let mut numbers = vec![start];
        while self.take(",") {
            self.count_part()?;
            self.token();
            numbers.push(self.integer()?);
        }
        Ok(PathStep::Elements(numbers))
    }

    /// Parses an integer, saturating at 64 bits.
    fn integer(&mut self) -> PathResult<i64> {
        let negative = self.peek() == Some(b'-');
        self.at += usize::from(negative);
        let from = self.at;
        let mut number = 0i64;
        while let Some(digit @ b'0'..=b'9') = self.peek() {
            number = number.saturating_mul(10).saturating_add((digit - b'0').into());
            self.at += 1;
        }
        if from == self.at {
            Err(ExpectedToken("<number>"))
        } else {
            Ok(if negative { -number } else { number })
        }
    }

    /// Reads a text in quotes of either kind. It is UTF-8, since it may become a name in a document.
    fn string(&mut self) -> PathResult<Cow<'p, [u8]>> {
        let Some(quote @ (b'"' | b'\'')) = self.peek() else { return Err(ExpectedToken("<string>")) };
        let begin = self.at;
        let rest = &self.text[begin + 1..];
        let plain = rest.iter().position(|byte| *byte == quote || *byte == b'\\').unwrap_or(rest.len());
        if rest.get(plain) == Some(&quote) {
            self.at += plain + 2;
            return Ok(as_utf8(&rest[..plain]));
        }
        let mut text = rest[..plain].to_vec();
        let mut bytes = rest[plain..].iter().copied().enumerate();
        while let Some((at, byte)) = bytes.next() {
            match byte {
                b'\\' => text.push(match bytes.next().map(|(_, escaped)| escaped) {
                    Some(b'b') => 0x08,
                    Some(b'f') => 0x0C,
                    Some(b'n') => b'\n',
                    Some(b'r') => b'\r',
                    Some(b't') => b'\t',
                    Some(other) if !other.is_ascii_alphanumeric() => other,
                    _ => return Err(ExpectedToken(BRACKET)),
                }),
                _ if byte == quote => {
                    self.at += 1 + plain + at + 1;
                    return Ok(Cow::Owned(as_utf8(&text).into_owned()));
                }
                _ => text.push(byte),
            }
        }
        Err(ExpectedToken(BRACKET))
    }

    /// Reads an expression: alternatives, each of which is a list of conditions.
    fn expression(&mut self) -> PathResult<Expression<'p>> {
        let mut any = Vec::new();
        loop {
            let mut all = vec![self.condition()?];
            while self.take("&&") {
                all.push(self.condition()?);
            }
            any.push(one_or(all, Expression::All));
            if !self.take("||") {
                return Ok(one_or(any, Expression::Any));
            }
        }
    }

    fn condition(&mut self) -> PathResult<Expression<'p>> {
        if self.take("!") {
            return Ok(Expression::Not(Box::new(self.nested(PathParser::condition)?)));
        }
        let left = self.sum()?;
        let Some(comparison) = self.comparison() else { return Ok(left) };
        Ok(Expression::Compare(comparison, Box::new((left, self.sum()?))))
    }

    fn comparison(&mut self) -> Option<Comparison> {
        if let Some((_, comparison)) = Comparison::SIGNS.iter().find(|(sign, _)| self.take(sign)) {
            return Some(*comparison);
        }
        let at = self.at;
        let word = self.name();
        let found = Comparison::WORDS.iter().find(|(name, _)| name.as_bytes() == word);
        if found.is_none() {
            self.at = at;
        }
        found.map(|(_, comparison)| *comparison)
    }

    fn sum(&mut self) -> PathResult<Expression<'p>> {
        let signs = [("+", ArithmeticOp::Plus), ("-", ArithmeticOp::Minus)];
        self.calculation(&signs, PathParser::product)
    }

    fn product(&mut self) -> PathResult<Expression<'p>> {
        let signs = [("*", ArithmeticOp::Times), ("/", ArithmeticOp::Over), ("%", ArithmeticOp::Modulo)];
        self.calculation(&signs, PathParser::signed)
    }

    fn calculation(
        &mut self,
        signs: &[(&str, ArithmeticOp)],
        operand: fn(&mut Self) -> PathResult<Expression<'p>>,
    ) -> PathResult<Expression<'p>> {
        let mut left = operand(self)?;
        while let Some((_, operator)) = signs.iter().find(|(sign, _)| self.take(sign)) {
            self.operators += 1;
            if self.operators > OPERATORS_MAX {
                return Err(ExpectedToken(FEWER_OPERATORS));
            }
            left = Expression::Calculate(*operator, Box::new((left, operand(self)?)));
        }
        Ok(left)
    }

    fn signed(&mut self) -> PathResult<Expression<'p>> {
        match (self.token(), self.text.get(self.at + 1)) {
            (Some(b'-'), Some(b'0'..=b'9')) => self.literal(),
            (Some(b'-'), _) => {
                self.at += 1;
                Ok(Expression::Negative(Box::new(self.nested(PathParser::signed)?)))
            }
            (Some(b'+'), Some(b'$' | b'@' | b'(' | b' ')) => {
                self.at += 1;
                self.nested(PathParser::signed)
            }
            _ => self.operand(),
        }
    }

    fn operand(&mut self) -> PathResult<Expression<'p>> {
        self.count_part()?;
        match self.token() {
            Some(b'(') => {
                self.at += 1;
                let inner = self.nested(PathParser::expression)?;
                self.expect(")", "and, or, ')'")?;
                self.calls(inner)
            }
            Some(byte @ (b'$' | b'@')) => {
                self.at += 1;
                let mut steps = PathSteps::new();
                let function = self.steps(&mut steps)?;
                let query = Expression::Query { root: byte == b'$', steps };
                match function {
                    Some(function) => {
                        let call = self.call(function, Some(query))?;
                        self.calls(call)
                    }
                    None if self.peek() == Some(b'~') => {
                        self.at += 1;
                        match self.peek() {
                            Some(b'.' | b'[' | b'~') => Err(ExpectedToken("EOI")),
                            _ => Ok(Expression::Call(Function::Keys, vec![query])),
                        }
                    }
                    None => Ok(query),
                }
            }
            Some(b'a'..=b'z') => {
                let at = self.at;
                let name = self.name();
                match Function::named(name).filter(|_| self.peek() == Some(b'(')) {
                    Some(function) => {
                        let call = self.call(function, None)?;
                        self.calls(call)
                    }
                    None => {
                        self.at = at;
                        self.literal()
                    }
                }
            }
            _ => self.literal(),
        }
    }

    /// Reads calls that follow a value: `.length()`.
    fn calls(&mut self, mut value: Expression<'p>) -> PathResult<Expression<'p>> {
        while self.peek() == Some(b'.') {
            let at = self.at;
            self.at += 1;
            let function = Function::named(self.name()).filter(|_| self.peek() == Some(b'('));
            let Some(function) = function else {
                self.at = at;
                return Err(ExpectedToken("EOI"));
            };
            self.operators += 1;
            if self.operators > OPERATORS_MAX {
                return Err(ExpectedToken(FEWER_OPERATORS));
            }
            value = self.call(function, Some(value))?;
        }
        Ok(value)
    }

    /// Reads the arguments of a call.
    fn call(&mut self, function: Function, receiver: Option<Expression<'p>>) -> PathResult<Expression<'p>> {
        self.at += 1;
        let mut arguments: Vec<_> = receiver.into_iter().collect();
        if !self.take(")") {
            loop {
                arguments.push(self.nested(PathParser::expression)?);
                if !self.take(",") {
                    self.expect(")", "',', ')'")?;
                    break;
                }
            }
        }
        Ok(Expression::Call(function, arguments))
    }

    /// Reads a JSON value, or a text in single quotes.
    fn literal(&mut self) -> PathResult<Expression<'p>> {
        if let Some(b'\'' | b'"') = self.token() {
            let text = self.string().map_err(|_| ExpectedToken(VALUE))?;
            let mut bytes = Vec::with_capacity(text.len() + 5);
            crate::form::write_string(&mut bytes, &text);
            return Ok(Expression::Literal(Document { bytes }));
        }
        match crate::parse::parse_first(&self.text[self.at..]) {
            Some((value, len)) => {
                self.at += len;
                Ok(Expression::Literal(value))
            }
            None => Err(ExpectedToken(VALUE)),
        }
    }
}

/// Returns the expression if there is exactly one, and otherwise combines all of them with `together`.
fn one_or<'p>(
    mut expressions: Vec<Expression<'p>>,
    together: fn(Vec<Expression<'p>>) -> Expression<'p>,
) -> Expression<'p> {
    match expressions.len() {
        1 => expressions.remove(0),
        _ => together(expressions),
    }
}
