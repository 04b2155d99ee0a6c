//! Functions of filters and projections.

use super::Endless;
use super::evaluate::{ExpressionValue, Item, length};
use super::expression::{Expression, Function};
use super::walk::{PathEvaluator, position};
use crate::node::Node;
use crate::number::Number;

impl PathEvaluator<'_> {
    /// Evaluates a function call of a path expression. The result is `Nothing` if the number of arguments is wrong.
    pub(super) fn call<'e>(
        &'e self,
        function: Function,
        arguments: &'e [Expression<'_>],
        current: Node<'e>,
    ) -> Result<ExpressionValue<'e>, Endless> {
        let mut values = Vec::with_capacity(arguments.len());
        for argument in arguments {
            values.push(self.evaluate(argument, current)?);
        }
        if values.iter().any(|value| matches!(value, ExpressionValue::Nothing)) {
            return Ok(ExpressionValue::Nothing);
        }
        let is_many = arguments.first().is_some_and(|argument| argument.is_many());
        Ok(match (function, &values[..]) {
            (Function::Length, [value]) => {
                ExpressionValue::of(value.single().and_then(length).map(|len| Number::Int(len as i64)))
            }
            (Function::Count, [value]) => ExpressionValue::of(Some(Number::Int(value.items().len() as i64))),
            (Function::Value, [value]) => match value.items() {
                [item] => ExpressionValue::One(item.clone()),
                _ => ExpressionValue::Nothing,
            },
            (Function::Keys, [value]) => {
                let objects = value.items().iter().filter_map(|item| item.node().object());
                ExpressionValue::Many(
                    objects.flat_map(|object| object.iter().map(|(name, _)| Item::string(name))).collect(),
                )
            }
            (Function::Match | Function::Search, [text, pattern]) => {
                let texts = text.single().and_then(Node::string).zip(pattern.single().and_then(Node::string));
                let found = texts.is_some_and(|(text, pattern)| match function {
                    Function::Search => self.patterns.matches(text, pattern),
                    _ => self.patterns.matches(text, &[b"^(?:", pattern, b")$"].concat()),
                });
                ExpressionValue::Truth(found)
            }
            (Function::Concat, [_, ..]) => {
                let texts = values.iter().map(|value| value.single().and_then(Node::string));
                let text: Option<Vec<&[u8]>> = texts.collect();
                text.map_or(ExpressionValue::Nothing, |text| {
                    ExpressionValue::One(Item::string(&text.concat()))
                })
            }
            (Function::Abs | Function::Ceiling | Function::Floor, [value]) => ExpressionValue::of(
                value.single().and_then(Node::number).and_then(|number| round(function, number)),
            ),
            (Function::Append, [list, added @ ..]) if !added.is_empty() => append(list, is_many, added),
            (Function::Index, [list, number]) => {
                let number = number.single().and_then(Node::number);
                list_of(list, is_many).zip(number).map_or(ExpressionValue::Nothing, |(list, number)| {
                    element(&list, number.as_f64().trunc() as i64)
                })
            }
            (Function::First, [list]) => {
                list_of(list, is_many).map_or(ExpressionValue::Nothing, |list| element(&list, 0))
            }
            (Function::Last, [list]) => {
                list_of(list, is_many).map_or(ExpressionValue::Nothing, |list| element(&list, -1))
            }
            (Function::Min | Function::Max | Function::Avg | Function::Sum | Function::Stddev, [list]) => {
                let numbers: Option<Vec<Number>> = list_of(list, is_many)
                    .and_then(|list| list.iter().map(|item| item.node().number()).collect());
                ExpressionValue::of(numbers.and_then(|numbers| aggregate(function, &numbers)))
            }
            _ => ExpressionValue::Nothing,
        })
    }
}

/// The elements of an array, or the values themselves where a path may find several.
fn list_of<'e>(value: &ExpressionValue<'e>, is_many: bool) -> Option<Vec<Item<'e>>> {
    match value {
        ExpressionValue::Many(items) if is_many => Some(items.clone()),
        ExpressionValue::Many(items) if !items.is_empty() => Some(items.clone()),
        ExpressionValue::One(Item::Found(node)) => Some(node.array()?.iter().map(Item::Found).collect()),
        ExpressionValue::One(Item::Made(document)) => {
            Some(document.root().array()?.iter().map(|node| Item::Made(node.to_document())).collect())
        }
        _ => None,
    }
}

fn append<'e>(
    list: &ExpressionValue<'e>,
    is_many: bool,
    added: &[ExpressionValue<'e>],
) -> ExpressionValue<'e> {
    let Some(mut list) = list_of(list, is_many) else { return ExpressionValue::Nothing };
    for value in added {
        match value.items() {
            [item] => list.push(item.clone()),
            items => {
                let mut packer = crate::packer::Packer::default();
                let mut open = packer.open();
                items.iter().for_each(|item| packer.node(item.node()));
                open.count = items.len();
                packer.close_array(open).expect("nothing is rounded");
                list.push(Item::Made(crate::Document { bytes: packer.out }));
            }
        }
    }
    ExpressionValue::Many(list)
}

fn element<'e>(list: &[Item<'e>], number: i64) -> ExpressionValue<'e> {
    if number.unsigned_abs() > list.len() as u64 {
        return ExpressionValue::Nothing;
    }
    list.get(position(number, list.len()))
        .map_or(ExpressionValue::Nothing, |item| ExpressionValue::One(item.clone()))
}

fn round(function: Function, number: Number) -> Option<Number> {
    match (function, number) {
        (Function::Abs, Number::Int(value)) => value.checked_abs().map(Number::Int),
        (Function::Abs, Number::Float(value)) => Some(Number::Float(value.abs())),
        (Function::Ceiling, Number::Float(value)) => Some(Number::Float(value.ceil())),
        (Function::Floor, Number::Float(value)) => Some(Number::Float(value.floor())),
        _ => Some(number),
    }
}

fn aggregate(function: Function, numbers: &[Number]) -> Option<Number> {
    let (first, rest) = numbers.split_first()?;
    let count = Number::Int(numbers.len() as i64);
    let best = |is_better: fn(f64, f64) -> bool| {
        let better = |best: Number, number: &Number| {
            if is_better(number.as_f64(), best.as_f64()) { *number } else { best }
        };
        Some(rest.iter().fold(*first, better))
    };
    let sum = || rest.iter().try_fold(*first, |sum, number| sum.plus(*number));
    match function {
        Function::Min => best(|a, b| a < b),
        Function::Max => best(|a, b| a > b),
        Function::Sum => sum(),
        Function::Avg => sum()?.over(count),
        _ => {
            let mean = sum()?.over(count)?.as_f64();
            let squares = numbers.iter().map(|number| (number.as_f64() - mean).powi(2)).sum::<f64>();
            let deviation = (squares / numbers.len() as f64).sqrt();
            deviation.is_finite().then_some(Number::Float(deviation))
        }
    }
}
