//! Parts of replies, and an error that several commands have.

use super::TEXT_BYTE_NS;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::json::{JsonBudget, Kind, Node, Number};

/// Answers with a value for each match, null where there is none.
pub(super) fn each<T>(reply: &mut Reply<'_>, values: &[Option<T>], write: impl Fn(&mut Reply<'_>, &T)) {
    reply.array(values.len());
    for value in values {
        match value {
            Some(value) => write(reply, value),
            None => reply.null(),
        }
    }
}

/// Answers with a value as `write` does, and charges the budget for that.
pub(super) fn charged(
    reply: &mut Reply<'_>,
    node: Node<'_>,
    budget: &JsonBudget,
    write: impl FnOnce(&mut Reply<'_>, Node<'_>),
) -> Result<(), CommandError> {
    budget.call().spend(node.size(), TEXT_BYTE_NS)?;
    let start = reply.position();
    write(reply, node);
    if reply.is_over_limit() {
        return Err(CommandError::over_memory());
    }
    Ok(budget.call().take(reply.position() - start)?)
}

/// Answers with an integer.
pub(super) fn int(reply: &mut Reply<'_>, value: &i64) {
    reply.int(*value);
}

/// Answers with a number; a double is text in RESP2.
pub(super) fn reply_number(reply: &mut Reply<'_>, number: Number) {
    match number {
        Number::Int(value) => reply.int(value),
        Number::Large(value) => reply.double(value as f64),
        Number::Float(value) => reply.double(value),
    }
}

/// Returns an error such as `WRONGTYPE wrong type of path value - expected string but found array`.
pub(super) fn wrong_type(expected: Kind, found: &str) -> CommandError {
    CommandError::owned(format!(
        "WRONGTYPE wrong type of path value - expected {} but found {found}",
        expected.name()
    ))
}
