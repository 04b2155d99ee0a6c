//! Changes of all values that a path finds, and the commands that remove, empty, switch and extend them.

use super::effects::{ChangedPaths, outermost};
use super::reply::{each, int, wrong_type};
use super::{
    JsonUpdateError, NO_KEY, ROOT, TEXT_BYTE_NS, at_most, budget, document, document_mut, find, no_path,
    path, shown, whole_value, word_or_root,
};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::json::{Change, Document, JsonBudget, Kind, Node, Path, Place, View};
use redoubt_store::{Class, Key};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::cmp::Reverse;

/// The reply values of a JSON write command, one for each value that its path matches.
pub(super) struct PathResults<T> {
    /// For each value that the path finds, what the command answers; `None` where it does not fit.
    pub(super) values: Vec<Option<T>>,
}

impl<T> PathResults<T> {
    /// Writes the reply: an array of all results for a JSONPath (`$`), or only the last result for a legacy path. Fails
    /// with `none` if a legacy path has no result.
    pub(super) fn answer(
        self,
        reply: &mut Reply<'_>,
        path: &Path<'_>,
        none: impl FnOnce() -> CommandError,
        write: impl Fn(&mut Reply<'_>, &T),
    ) -> Result<(), CommandError> {
        if !path.is_legacy() {
            each(reply, &self.values, write);
            return Ok(());
        }
        match self.values.into_iter().rev().flatten().next() {
            Some(value) => {
                write(reply, &value);
                Ok(())
            }
            None => Err(none()),
        }
    }
}

/// The target of a JSON write command: its key and path, with its keyspace event and the form in which it is logged.
pub(super) struct PathUpdate<'a, 'p> {
    pub(super) key: Key<'a>,
    pub(super) path: &'a Path<'p>,
    /// Name of the keyspace event.
    pub(super) event: &'static str,
    /// Command to log as it came, if its path names one value by members and indexes. `None`: the log gets the resulting values.
    pub(super) words: Option<&'a [&'a [u8]]>,
    pub(super) budget: &'a JsonBudget,
}

impl PathUpdate<'_, '_> {
    /// Applies the change that `decide` chooses to each value that the path matches, and publishes and logs it. Returns
    /// the results that `decide` gave for the reply.
    pub(super) fn run<'v, T>(
        &self,
        ctx: &mut Context<'_>,
        decide: impl FnMut(Node<'_>) -> Result<Option<(Change<'v>, T)>, CommandError>,
    ) -> Result<PathResults<T>, CommandError> {
        self.run_in_order(false, ctx, decide)
    }

    /// As `run`, for a change that keeps parts of a value. A match is changed before the match that contains it, whose new value
    /// would otherwise have the old parts.
    pub(super) fn run_inner_first<'v, T>(
        &self,
        ctx: &mut Context<'_>,
        decide: impl FnMut(Node<'_>) -> Result<Option<(Change<'v>, T)>, CommandError>,
    ) -> Result<PathResults<T>, CommandError> {
        self.run_in_order(true, ctx, decide)
    }

    fn run_in_order<'v, T>(
        &self,
        is_inner_first: bool,
        ctx: &mut Context<'_>,
        mut decide: impl FnMut(Node<'_>) -> Result<Option<(Change<'v>, T)>, CommandError>,
    ) -> Result<PathResults<T>, CommandError> {
        let is_logged = ctx.txn.effects.is_enabled();
        let document = document_mut(ctx, &self.key)?.ok_or(NO_KEY)?;
        let mut places = find(self.path, document.root(), self.budget)?;
        let verbatim = self.words.filter(|_| self.path.is_definite());
        let routes = ChangedPaths::new(is_logged && verbatim.is_none(), document.root(), &places);
        // For each change, the position of its result in the reply.
        let mut order: SmallVec<usize, 4> = (0..places.len()).collect();
        if is_inner_first {
            order.sort_by_key(|at| Reverse(places[*at]));
            places = order.iter().map(|at| places[*at]).collect();
        }
        let (mut values, mut order) = (places.iter().map(|_| None).collect::<Vec<_>>(), order.into_iter());
        let changed = change_all(document, &places, self.budget, |node| {
            let decided = node.map(&mut decide).transpose()?.flatten();
            let (change, value) = decided.unzip();
            values[order.next().expect("each place is decided once")] = value;
            Ok(change.unwrap_or(Change::Keep))
        });
        if changed? {
            ctx.txn.changed(&self.key, Class::Module, self.event);
            match verbatim {
                Some(words) => ctx.txn.effect(words),
                None => routes.tell(ctx, &self.key),
            }
        }
        Ok(PathResults { values })
    }
}

/// Applies the change that `decide` chooses at each place, and charges the budget for it. After an error nothing has changed.
pub(super) fn change_all<'v>(
    document: &mut Document,
    places: &[Place],
    budget: &JsonBudget,
    mut decide: impl FnMut(Option<Node<'_>>) -> Result<Change<'v>, CommandError>,
) -> Result<bool, CommandError> {
    /// Bytes that a change takes until all are applied.
    const PENDING_BYTES: usize = 128;
    // One change moves the bytes behind it. After several the document is packed anew, and may be logged as text.
    let size = document.root().size();
    budget.call().spend(if places.len() > 1 { size } else { size / 64 }, TEXT_BYTE_NS)?;
    let mut charged = |node: Option<Node<'_>>| {
        budget.scan(node.map_or(0, Node::size))?;
        let change = decide(node)?;
        budget.build(PENDING_BYTES + change.added_bytes())?;
        Ok(change)
    };
    document
        .change(places, |node| charged(node).map_err(JsonUpdateError))
        .map_err(|JsonUpdateError(error)| error)
}

/// JSON.DEL key [path], and JSON.FORGET. <https://redis.io/docs/latest/commands/json.del/>
pub fn del(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    at_most(args, 3)?;
    // A missing key counts as 0, whatever the path is.
    let (key, path) = (ctx.key(args.get(1)), path(ctx, word_or_root(args, 2)));
    let Some(root) = document(ctx, &key)? else {
        reply.int(0);
        return Ok(());
    };
    let path = path?;
    let places = outermost(root, &find(&path, root, &budget)?);
    reply.int(places.len() as i64);
    if places.is_empty() {
        return Ok(());
    }
    // Redis 8 deletes a document that has become empty. The log names the result, so its readers need not agree on that.
    let is_emptied = root.children().map(|child| child.place()).eq(places.iter().copied());
    if places[0].is_root() || is_emptied && ctx.settings.as_redis_8 && !ctx.applies() {
        ctx.txn.remove(&key);
        ctx.txn.effect(&[b"JSON.DEL", key.bytes, b"$"]);
    } else {
        let has_routes = ctx.txn.effects.is_enabled() && !path.is_definite() && !is_emptied;
        let document = document_mut(ctx, &key)?.ok_or(NO_KEY)?;
        let routes = ChangedPaths::new(has_routes, document.root(), &places);
        change_all(document, &places, &budget, |_| Ok(Change::Remove))?;
        if path.is_definite() && !is_emptied {
            ctx.txn.effect(args.words());
        } else {
            routes.tell_removed(ctx, &key);
        }
    }
    ctx.txn.changed(&key, Class::Module, "json.del");
    Ok(())
}

/// JSON.CLEAR key [path]. <https://redis.io/docs/latest/commands/json.clear/>
pub fn clear(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    at_most(args, 3)?;
    let (key, path) = (ctx.key(args.get(1)), path(ctx, word_or_root(args, 2))?);
    let call =
        PathUpdate { key, path: &path, event: "json.clear", words: Some(args.words()), budget: &budget };
    let empty_array = whole_value(b"[]")?.into_bytes();
    let empty_object = whole_value(b"{}")?.into_bytes();
    let outcome = call.run(ctx, |node| {
        Ok(match node.view() {
            View::Array(array) if !array.is_empty() => {
                Some((Change::Put(Cow::Owned(empty_array.clone())), ()))
            }
            View::Object(object) if !object.is_empty() => {
                Some((Change::Put(Cow::Owned(empty_object.clone())), ()))
            }
            View::Number(number) if number.as_f64() != 0.0 => {
                Some((Change::Number(redoubt_store::json::Number::Int(0)), ()))
            }
            _ => None,
        })
    })?;
    reply.int(outcome.values.iter().flatten().count() as i64);
    Ok(())
}

/// JSON.TOGGLE key path. <https://redis.io/docs/latest/commands/json.toggle/>
pub fn toggle(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    let (key, path) = (ctx.key(args.get(1)), path(ctx, args.get(2))?);
    let call =
        PathUpdate { key, path: &path, event: "json.toggle", words: Some(args.words()), budget: &budget };
    let outcome = call.run(ctx, |node| {
        let View::Bool(value) = node.view() else { return Ok(None) };
        let text: &[u8] = if value { b"false" } else { b"true" };
        Ok(Some((Change::Put(Cow::Owned(whole_value(text)?.into_bytes())), !value)))
    })?;
    let none = || no_path(&shown(args.get(2)), " or not a bool");
    outcome.answer(reply, &path, none, |reply, value| match path.is_legacy() {
        true => reply.bulk(if *value { b"true" } else { b"false" }),
        false => reply.int((*value).into()),
    })
}

/// JSON.STRAPPEND key [path] value. <https://redis.io/docs/latest/commands/json.strappend/>
pub fn strappend(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    at_most(args, 4)?;
    let (word, added) = if args.len() == 4 { (args.get(2), args.get(3)) } else { (ROOT, args.get(2)) };
    let (key, path, added) = (ctx.key(args.get(1)), path(ctx, word)?, whole_value(added)?);
    let limit = ctx.string_bytes_max();
    let call =
        PathUpdate { key, path: &path, event: "json.strappend", words: Some(args.words()), budget: &budget };
    let outcome = call.run(ctx, |node| {
        let Some(text) = node.string() else { return Ok(None) };
        let added = added.root();
        let Some(added) = added.string() else {
            return Err(wrong_type(Kind::String, &String::from_utf8_lossy(&added.to_text())));
        };
        let len = text.len() + added.len();
        if len > limit {
            return Err(CommandError::StringTooLong);
        }
        Ok(Some((Change::Put(Cow::Owned(redoubt_store::json::string(&[text, added]))), len as i64)))
    })?;
    let none = || no_path(&shown(word), " or not a string");
    outcome.answer(reply, &path, none, int)
}
