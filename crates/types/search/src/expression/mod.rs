//! The expressions of APPLY and FILTER.

mod dates;
mod functions;

use crate::datum::Datum;
use crate::error::{Result, SearchError, refusal};
use crate::meter::ResultMeter;
use crate::text::{first_word, unescape};
use crate::words::{QueryParameters, lossy, number_len, parameter, parse};
use functions::{ScalarFunction, find_function, number_of};

/// Deepest nesting of an expression.
const DEPTH_MAX: usize = 32;
/// Most bytes of an expression.
const BYTES_MAX: usize = 1 << 20;

/// Binary operators, from those that bind least to those that bind most.
const LEVELS: &[&[&str]] =
    &[&["||"], &["&&"], &["==", "!=", "<=", ">=", "<", ">"], &["+", "-"], &["*", "/", "%"], &["^"]];

/// A parsed APPLY or FILTER expression over the columns of a row.
#[derive(Debug)]
pub(crate) enum RowExpression {
    Constant(Datum),
    /// Number and name of a column.
    Column(usize, String),
    Exists(usize),
    Not(Box<RowExpression>),
    /// Operators of one level, applied from left to right.
    Chain(Box<RowExpression>, Vec<(&'static str, RowExpression)>),
    Call(ScalarFunction, Vec<RowExpression>),
    /// The value of PARAMS with this name, which may come later in the command.
    Parameter(Vec<u8>),
}

impl RowExpression {
    /// Parses an expression. `column` returns the number of the column with a name.
    pub(crate) fn parse(text: &[u8], column: &mut dyn FnMut(&str) -> Result<usize>) -> Result<RowExpression> {
        if text.len() > BYTES_MAX {
            return Err(refusal!("The expression is longer than {BYTES_MAX} bytes"));
        }
        let mut parser = ExpressionParser { len: text.len(), rest: text, column, depth: 0 };
        let expression = parser.chain(0)?;
        if parser.rest.is_empty() { Ok(expression) } else { Err(parser.error()) }
    }

    pub(crate) fn evaluate(
        &self,
        row: &[Datum],
        parameters: &QueryParameters<'_>,
        meter: &ResultMeter<'_>,
    ) -> Result<Datum> {
        let value = self.compute(row, parameters, meter)?;
        meter.pass(value.size()).map(|()| value)
    }

    fn compute(
        &self,
        row: &[Datum],
        parameters: &QueryParameters<'_>,
        meter: &ResultMeter<'_>,
    ) -> Result<Datum> {
        let value = |inner: &RowExpression| inner.evaluate(row, parameters, meter);
        match self {
            RowExpression::Constant(value) => Ok(value.clone()),
            RowExpression::Parameter(name) => Ok(Datum::Text(parameter(parameters, name)?.to_vec())),
            RowExpression::Column(column, name) => match &row[*column] {
                Datum::Missing => Err(refusal!("{name}: has no value, consider using EXISTS if applicable")),
                value => Ok(value.clone()),
            },
            RowExpression::Exists(column) => Ok(row[*column].exists().into()),
            RowExpression::Not(inner) => Ok((!value(inner)?.is_true()).into()),
            RowExpression::Call(function, arguments) => {
                // `format` may name a long value any number of times.
                let values =
                    arguments.iter().map(|inner| meter.count(value(inner)?)).collect::<Result<Vec<_>>>()?;
                function(&values).inspect(|_| meter.give_back(values.iter().map(Datum::size).sum()))
            }
            RowExpression::Chain(first, rest) => {
                rest.iter().try_fold(value(first)?, |left, (operator, right)| match *operator {
                    "||" => Ok((left.is_true() || value(right)?.is_true()).into()),
                    "&&" => Ok((left.is_true() && value(right)?.is_true()).into()),
                    _ => binary(operator, &left, &value(right)?),
                })
            }
        }
    }
}

fn binary(operator: &str, left: &Datum, right: &Datum) -> Result<Datum> {
    let arithmetic =
        |compute: fn(f64, f64) -> f64| Ok(Datum::Number(compute(number_of(left)?, number_of(right)?)));
    let order = || match (left, right) {
        (Datum::Number(_), _) | (_, Datum::Number(_)) => left.number()?.partial_cmp(&right.number()?),
        _ => (left.exists() == right.exists()).then(|| left.cmp(right)),
    };
    let holds = |test: fn(std::cmp::Ordering) -> bool| Ok(order().is_some_and(test).into());
    match operator {
        "+" => arithmetic(|a, b| a + b),
        "-" => arithmetic(|a, b| a - b),
        "*" => arithmetic(|a, b| a * b),
        "/" => arithmetic(|a, b| a / b),
        "%" => arithmetic(|a, b| a % b),
        "^" => arithmetic(f64::powf),
        "==" => holds(|order| order.is_eq()),
        "<" => holds(|order| order.is_lt()),
        "<=" => holds(|order| order.is_le()),
        ">" => holds(|order| order.is_gt()),
        ">=" => holds(|order| order.is_ge()),
        _ => Ok(order().is_none_or(|order| order.is_ne()).into()),
    }
}

/// Parser of an APPLY or FILTER expression: the unread text, the nesting depth, and a lookup of columns by name.
struct ExpressionParser<'p> {
    len: usize,
    rest: &'p [u8],
    column: &'p mut dyn FnMut(&str) -> Result<usize>,
    depth: usize,
}

impl ExpressionParser<'_> {
    fn error(&self) -> SearchError {
        refusal!(
            "Syntax error at offset {} near '{}'",
            self.len - self.rest.len(),
            lossy(&self.rest[..self.rest.len().min(20)])
        )
    }

    fn accept(&mut self, symbol: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest.strip_prefix(symbol.as_bytes()).map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.accept(symbol) { Ok(()) } else { Err(self.error()) }
    }

    fn name(&mut self) -> Result<String> {
        let (name, len) = first_word(self.rest);
        self.rest = &self.rest[len..];
        if len > 0 { Ok(lossy(&name).into()) } else { Err(self.error()) }
    }

    fn chain(&mut self, level: usize) -> Result<RowExpression> {
        let Some(operators) = LEVELS.get(level) else {
            self.depth += 1;
            if self.depth > DEPTH_MAX {
                return Err(refusal!("The expression is nested deeper than {DEPTH_MAX} levels"));
            }
            return self.operand().inspect(|_| self.depth -= 1);
        };
        let (first, mut rest) = (self.chain(level + 1)?, Vec::new());
        while let Some(operator) = operators.iter().find(|operator| self.accept(operator)) {
            rest.push((*operator, self.chain(level + 1)?));
        }
        Ok(if rest.is_empty() { first } else { RowExpression::Chain(Box::new(first), rest) })
    }

    fn operand(&mut self) -> Result<RowExpression> {
        let number = |number| RowExpression::Constant(Datum::Number(number));
        Ok(match ["(", "!", "-", "@", "$", "'", "\""].into_iter().find(|symbol| self.accept(symbol)) {
            Some("(") => self.chain(0).and_then(|inner| self.expect(")").map(|()| inner))?,
            Some("!") => RowExpression::Not(Box::new(self.chain(LEVELS.len())?)),
            Some("-") => RowExpression::Chain(Box::new(number(0.0)), vec![("-", self.chain(LEVELS.len())?)]),
            Some("@") => {
                self.name().and_then(|name| Ok(RowExpression::Column((self.column)(&name)?, name)))?
            }
            Some("$") => RowExpression::Parameter(self.name()?.into()),
            Some(quote) => {
                let (text, len) = unescape(self.rest, |byte| [byte] != quote.as_bytes());
                self.rest = &self.rest[len..];
                self.expect(quote).map(|()| RowExpression::Constant(Datum::Text(text)))?
            }
            None => match self.rest.split_off(..number_len(self.rest)).and_then(parse) {
                Some(value) => number(value),
                None => match &*self.name()?.to_ascii_lowercase() {
                    "inf" => number(f64::INFINITY),
                    "null" => RowExpression::Constant(Datum::Null),
                    name => self.call(name)?,
                },
            },
        })
    }

    fn call(&mut self, name: &str) -> Result<RowExpression> {
        self.expect("(")?;
        let mut arguments = Vec::new();
        while !self.accept(")") {
            if !arguments.is_empty() {
                self.expect(",")?;
            }
            arguments.push(self.chain(0)?);
        }
        match (name, &*arguments) {
            ("exists", [RowExpression::Column(column, _)]) => Ok(RowExpression::Exists(*column)),
            ("exists", _) => Err(refusal!("Invalid arguments for function 'exists'")),
            _ => Ok(RowExpression::Call(find_function(name, arguments.len())?, arguments)),
        }
    }
}
