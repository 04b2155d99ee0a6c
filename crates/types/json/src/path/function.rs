//! Functions of filters and projections.

use super::expression::{Expression, Function};
use super::finder::position;
use super::value::{ExpressionValue, Item};
use super::walk::PathEvaluator;
use crate::Document;
use crate::budget::PathFailure;
use crate::node::Node;
use crate::number::Number;
use crate::packer::Packer;
use std::rc::Rc;

impl<'e> PathEvaluator<'e> {
    /// Evaluates a function call of a path expression. The result is `Nothing` if the number of arguments is wrong.
    pub(super) fn call(
        &self,
        function: Function,
        arguments: &'e [Expression<'_>],
        current: Node<'e>,
    ) -> Result<ExpressionValue<'e>, PathFailure> {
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
                let len = value.single().map_or(Ok(None), |node| self.length(node))?;
                ExpressionValue::of(len.map(|len| Number::Int(len as i64)))
            }
            (Function::Count, [value]) => ExpressionValue::of(Some(Number::Int(value.items().len() as i64))),
            (Function::Value, [value]) => match value.items() {
                [item] => ExpressionValue::One(item.clone()),
                _ => ExpressionValue::Nothing,
            },
            (Function::Keys, [value]) => {
                self.budget.visit(value.items().len())?;
                let objects = value.items().iter().filter_map(|item| item.node().object());
                let names = objects.flat_map(|object| object.iter()).map(|(name, _)| self.text(&[name]));
                ExpressionValue::Many(names.collect::<Result<_, _>>()?)
            }
            (Function::Match | Function::Search, [text, pattern]) => {
                let texts = text.single().and_then(Node::string).zip(pattern.single().and_then(Node::string));
                ExpressionValue::Truth(texts.map_or(Ok(false), |texts| self.is_match(function, texts))?)
            }
            (Function::Concat, [_, ..]) => {
                let parts = values.iter().map(|value| value.single().and_then(Node::string));
                let text = parts.collect::<Option<Vec<_>>>().map(|parts| self.text(&parts)).transpose()?;
                text.map_or(ExpressionValue::Nothing, ExpressionValue::One)
            }
            (Function::Abs | Function::Ceiling | Function::Floor, [value]) => ExpressionValue::of(
                value.single().and_then(Node::number).and_then(|number| round(function, number)),
            ),
            (Function::Append, [list, added @ ..]) if !added.is_empty() => {
                let Some(list) = self.list_of(list, is_many)? else { return Ok(ExpressionValue::Nothing) };
                self.hold(size_of_val(&*list))?;
                let all = list.iter().cloned().map(Ok).chain(added.iter().map(|value| self.as_one(value)));
                ExpressionValue::Many(all.collect::<Result<_, _>>()?)
            }
            (Function::Index, [list, number]) => {
                let number = number.single().and_then(Node::number);
                self.list_of(list, is_many)?.zip(number).map_or(ExpressionValue::Nothing, |(list, number)| {
                    element(&list, number.as_f64().trunc() as i64)
                })
            }
            (Function::First, [list]) => {
                self.list_of(list, is_many)?.map_or(ExpressionValue::Nothing, |list| element(&list, 0))
            }
            (Function::Last, [list]) => {
                self.list_of(list, is_many)?.map_or(ExpressionValue::Nothing, |list| element(&list, -1))
            }
            (Function::Min | Function::Max | Function::Avg | Function::Sum | Function::Stddev, [list]) => {
                let list = self.list_of(list, is_many)?;
                self.budget.visit(list.as_ref().map_or(0, |list| list.len()))?;
                let numbers: Option<Vec<Number>> =
                    list.and_then(|list| list.iter().map(|item| item.node().number()).collect());
                ExpressionValue::of(numbers.and_then(|numbers| aggregate(function, &numbers)))
            }
            _ => ExpressionValue::Nothing,
        })
    }

    /// True if a pattern matches a part of a text, or for `match` all of it.
    fn is_match(&self, function: Function, (text, pattern): (&[u8], &[u8])) -> Result<bool, PathFailure> {
        match function {
            Function::Search => self.patterns.matches(text, pattern, self.budget),
            _ => self.patterns.matches(text, &[b"^(?:", pattern, b")$"].concat(), self.budget),
        }
    }

    /// Builds a string of these parts.
    fn text(&self, parts: &[&[u8]]) -> Result<Item<'e>, PathFailure> {
        self.hold(Item::OVERHEAD + 2 * parts.iter().map(|part| part.len()).sum::<usize>())?;
        Ok(Item::Made(Rc::new(Document { bytes: crate::string(parts) })))
    }

    /// The elements of an array, or the values themselves where a path may find several.
    fn list_of(
        &self,
        value: &ExpressionValue<'e>,
        is_many: bool,
    ) -> Result<Option<Rc<[Item<'e>]>>, PathFailure> {
        let item = match value {
            ExpressionValue::Many(items) if is_many || !items.is_empty() => {
                return Ok(Some(Rc::clone(items)));
            }
            ExpressionValue::One(item) => item,
            _ => return Ok(None),
        };
        let Some(array) = item.node().array() else { return Ok(None) };
        Ok(Some(match item {
            Item::Found(node) => {
                self.hold(size_of::<Item<'_>>() * array.len())?;
                node.children().map(Item::Found).collect()
            }
            Item::Made(document) => {
                self.hold(Item::OVERHEAD * array.len() + document.root().size())?;
                array.iter().map(|node| Item::Made(Rc::new(node.to_document()))).collect()
            }
        }))
    }

    /// Returns a single value as it is, and any other number of values as an array.
    fn as_one(&self, value: &ExpressionValue<'e>) -> Result<Item<'e>, PathFailure> {
        let items = match value.items() {
            [item] => return Ok(item.clone()),
            items => items,
        };
        // A packed number may grow when it leaves its array.
        self.hold(Item::OVERHEAD + items.iter().map(|item| item.node().size() + 8).sum::<usize>())?;
        let mut packer = Packer::default();
        let mut open = packer.open();
        items.iter().for_each(|item| packer.node(item.node()));
        open.count = items.len();
        packer.close_array(open).expect("nothing is rounded");
        Ok(Item::Made(Rc::new(Document { bytes: packer.out })))
    }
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
