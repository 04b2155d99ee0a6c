//! Expressions: what filters ask, and what projections compute.

use super::{PathSteps, is_definite};
use crate::Document;

/// An expression in a JSON path's filter or projection.
#[derive(Clone, Debug)]
pub(crate) enum Expression<'p> {
    Literal(Document),
    /// Values below the outermost one, or below the one that a filter looks at.
    Query {
        root: bool,
        steps: PathSteps<'p>,
    },
    /// A part of a filter that has no `@`, with its number in the path. It is computed once.
    Constant(usize, Box<Expression<'p>>),
    Call(Function, Vec<Expression<'p>>),
    Negative(Box<Expression<'p>>),
    Calculate(ArithmeticOp, Box<(Expression<'p>, Expression<'p>)>),
    Compare(Comparison, Box<(Expression<'p>, Expression<'p>)>),
    Not(Box<Expression<'p>>),
    All(Vec<Expression<'p>>),
    Any(Vec<Expression<'p>>),
}

impl<'p> Expression<'p> {
    /// True for a path that may match several values.
    pub(crate) fn is_many(&self) -> bool {
        match self {
            Expression::Query { steps, .. } => !is_definite(steps),
            Expression::Constant(_, inner) => inner.is_many(),
            _ => false,
        }
    }

    fn operands(&mut self) -> Vec<&mut Expression<'p>> {
        match self {
            Expression::Literal(_) | Expression::Query { .. } | Expression::Constant(..) => Vec::new(),
            Expression::Negative(inner) | Expression::Not(inner) => vec![inner],
            Expression::Calculate(_, sides) | Expression::Compare(_, sides) => {
                vec![&mut sides.0, &mut sides.1]
            }
            Expression::Call(_, all) | Expression::All(all) | Expression::Any(all) => {
                all.iter_mut().collect()
            }
        }
    }

    fn uses_current(&mut self) -> bool {
        matches!(self, Expression::Query { root: false, .. })
            || self.operands().into_iter().any(Expression::uses_current)
    }

    /// Makes constants of the largest parts of a filter that are the same for all values. `count` numbers them.
    pub(super) fn mark_constants(&mut self, count: &mut usize) {
        if self.uses_current() {
            self.operands().into_iter().for_each(|operand| operand.mark_constants(count));
        } else if !matches!(self, Expression::Literal(_)) {
            *count += 1;
            *self =
                Expression::Constant(*count, Box::new(std::mem::replace(self, Expression::Any(Vec::new()))));
        }
    }
}

/// An arithmetic operator in a JSON path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArithmeticOp {
    Plus,
    Minus,
    Times,
    Over,
    Modulo,
}

/// Comparison operator in a JSONPath filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Matches,
    In,
    NotIn,
    SubsetOf,
    AnyOf,
    NoneOf,
    Size,
    Empty,
}

impl Comparison {
    /// Signs and words, the longer ones first.
    pub(crate) const SIGNS: [(&'static str, Comparison); 7] = [
        ("==", Comparison::Equal),
        ("!=", Comparison::Unequal),
        ("<=", Comparison::LessOrEqual),
        (">=", Comparison::GreaterOrEqual),
        ("=~", Comparison::Matches),
        ("<", Comparison::Less),
        (">", Comparison::Greater),
    ];
    pub(crate) const WORDS: [(&'static str, Comparison); 8] = [
        ("in", Comparison::In),
        ("nin", Comparison::NotIn),
        ("subsetof", Comparison::SubsetOf),
        ("anyof", Comparison::AnyOf),
        ("noneof", Comparison::NoneOf),
        ("size", Comparison::Size),
        ("sizeof", Comparison::Size),
        ("empty", Comparison::Empty),
    ];
}

macro_rules! functions {
    ($($name:ident = $text:literal,)*) => {
        /// A function that JSONPath expressions can call.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Function { $($name),* }

        impl Function {
            pub(crate) fn named(name: &[u8]) -> Option<Function> {
                match name {
                    $(name if name == $text.as_bytes() => Some(Function::$name),)*
                    _ => None,
                }
            }
        }
    };
}

functions! {
    Length = "length",
    Count = "count",
    Value = "value",
    Keys = "keys",
    Match = "match",
    Search = "search",
    Concat = "concat",
    Abs = "abs",
    Ceiling = "ceiling",
    Floor = "floor",
    First = "first",
    Last = "last",
    Index = "index",
    Append = "append",
    Min = "min",
    Max = "max",
    Avg = "avg",
    Sum = "sum",
    Stddev = "stddev",
}
