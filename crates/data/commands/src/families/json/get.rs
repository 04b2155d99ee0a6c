//! JSON.GET and JSON.MGET.

use super::reply::charged;
use super::{NO_FORMAT, ROOT, TEXT_BYTE_NS, any_path, budget, document, no_path, shown};
use crate::args::{Args, Cursor};
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::json::{
    Document, Format, JsonBudget, Node, Path, PathFinder, Printer, View, write_string,
};
use std::collections::HashSet;

/// Form of the reply to JSON.GET and JSON.MGET: one JSON text, or RESP3 values for the top level or for all levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JsonReplyFormat {
    /// As one text.
    Text,
    /// As values of RESP3, arrays and objects as text.
    Shallow,
    /// As values of RESP3.
    Deep,
}

impl JsonReplyFormat {
    /// Reads what follows FORMAT.
    pub(super) fn read(
        cursor: &mut Cursor<'_>,
        text: &str,
        is_resp3: bool,
    ) -> Result<JsonReplyFormat, CommandError> {
        let shape = [
            (text, JsonReplyFormat::Text),
            ("EXPAND1", JsonReplyFormat::Shallow),
            ("EXPAND", JsonReplyFormat::Deep),
        ];
        let found = shape.into_iter().find(|(name, _)| cursor.token(name)).map(|(_, shape)| shape);
        match found {
            _ if !is_resp3 => Err(NO_FORMAT),
            Some(shape) => Ok(shape),
            None => Err(CommandError::text("ERR wrong reply format")),
        }
    }

    /// Answers with a value.
    pub(super) fn write(self, reply: &mut Reply<'_>, node: Node<'_>) {
        match node.view() {
            View::Null => reply.null(),
            View::Bool(value) => reply.boolean(value),
            View::Number(number) => super::reply::reply_number(reply, number),
            View::String(text) if self == JsonReplyFormat::Deep => reply.bulk(text),
            View::Array(array) if self == JsonReplyFormat::Deep => {
                reply.array(array.len());
                array.iter().for_each(|element| self.write(reply, element));
            }
            View::Object(object) if self == JsonReplyFormat::Deep => {
                reply.map(object.len());
                for (name, value) in object.iter() {
                    reply.bulk(name);
                    self.write(reply, value);
                }
            }
            _ => reply.bulk(&node.to_text()),
        }
    }
}

/// Returns the values that a path matches, or those that a projection computes. `made` owns the computed ones.
pub(super) fn found<'d>(
    finder: &PathFinder<'d>,
    path: &Path<'_>,
    made: &'d mut Vec<Document>,
) -> Result<Vec<Node<'d>>, CommandError> {
    Ok(if path.is_projection() {
        *made = finder.compute(path)?;
        made.iter().map(Document::root).collect()
    } else {
        finder.find(path)?.into_iter().map(|place| finder.root().other(place)).collect()
    })
}

/// Parses a path that was checked before. Parsed paths are many times as large as their text, so a call keeps one at a time.
pub(super) fn parsed_again(word: &[u8]) -> Path<'_> {
    Path::parse(word).expect("the path was checked")
}

/// Builds the text of a JSON reply, within the budget of its call and up to the length of a string.
struct JsonTextWriter<'s> {
    out: Vec<u8>,
    /// Bytes of `out` that the budget was charged for.
    charged: usize,
    format: Format<'s>,
    budget: &'s JsonBudget,
    limit: usize,
}

impl<'s> JsonTextWriter<'s> {
    fn new(format: Format<'s>, budget: &'s JsonBudget, limit: usize) -> JsonTextWriter<'s> {
        JsonTextWriter { out: Vec::new(), charged: 0, format, budget, limit }
    }

    fn value(&mut self, node: Node<'_>, level: usize) -> Result<(), CommandError> {
        /// Bytes between two looks at the limits. Indentation makes a text any number of times as long as its value.
        const PIECE: usize = 64 << 10;
        self.budget.call().spend(node.size(), TEXT_BYTE_NS)?;
        let mut printer = Printer::new(node.place(), level);
        loop {
            let has_more = printer.write(node, &self.format, &mut self.out, self.charged + PIECE);
            self.charge()?;
            if !has_more {
                return Ok(());
            }
        }
    }

    fn charge(&mut self) -> Result<(), CommandError> {
        if self.out.len() > self.limit {
            return Err(CommandError::StringTooLong);
        }
        Ok(self.budget.build(self.out.len() - std::mem::replace(&mut self.charged, self.out.len()))?)
    }

    /// Writes values as an array.
    fn list(&mut self, nodes: &[Node<'_>], level: usize) -> Result<(), CommandError> {
        self.out.push(b'[');
        for (index, node) in nodes.iter().enumerate() {
            if index > 0 {
                self.out.push(b',');
            }
            self.format.line(level + 1, &mut self.out);
            self.value(*node, level + 1)?;
        }
        if !nodes.is_empty() {
            self.format.line(level, &mut self.out);
        }
        self.out.push(b']');
        self.charge()
    }

    /// Writes what several paths have found, as an object with a member for each.
    fn paths(
        &mut self,
        finder: &PathFinder<'_>,
        words: &[&[u8]],
        is_legacy: bool,
    ) -> Result<(), CommandError> {
        let mut seen = HashSet::with_capacity(words.len());
        self.out.push(b'{');
        for word in words {
            if !seen.insert(*word) {
                continue;
            }
            if seen.len() > 1 {
                self.out.push(b',');
            }
            self.format.line(1, &mut self.out);
            write_string(word, &mut self.out);
            self.out.push(b':');
            self.out.extend_from_slice(self.format.space);
            let mut made = Vec::new();
            let nodes = found(finder, &parsed_again(word), &mut made)?;
            match nodes.first() {
                Some(node) if is_legacy => self.value(*node, 1)?,
                None if is_legacy => return Err(no_path(&String::from_utf8_lossy(word), "")),
                _ => self.list(&nodes, 1)?,
            }
        }
        self.format.line(0, &mut self.out);
        self.out.push(b'}');
        Ok(())
    }
}

/// JSON.GET key [INDENT indent] [NEWLINE newline] [SPACE space] [FORMAT format] [path ...].
/// <https://redis.io/docs/latest/commands/json.get/>
pub fn get(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (mut format, mut shape, mut words) = (Format::default(), JsonReplyFormat::Text, Vec::new());
    let mut cursor = args.cursor(2);
    let arity = |_| CommandError::WrongArity("json.get".into());
    while !cursor.is_done() {
        if cursor.token("INDENT") {
            format.indent = cursor.word().map_err(arity)?;
        } else if cursor.token("NEWLINE") {
            format.newline = cursor.word().map_err(arity)?;
        } else if cursor.token("SPACE") {
            format.space = cursor.word().map_err(arity)?;
        } else if cursor.token("FORMAT") {
            if cursor.is_done() && reply.is_resp3() {
                return Err(CommandError::WrongArity("json.get".into()));
            }
            shape = JsonReplyFormat::read(&mut cursor, "STRING", reply.is_resp3())?;
        } else if !cursor.token("NOESCAPE") {
            words.push(cursor.word()?);
        }
    }
    if words.is_empty() {
        words.push(ROOT);
    }
    let (budget, limit, key) = (budget(ctx, args)?, ctx.settings.bulk_len_max, ctx.key(args.get(1)));
    // A missing key is null, whatever the paths are.
    let first = any_path(ctx, words[0]);
    let are_others_legacy =
        words[1..].iter().try_fold(true, |all, word| any_path(ctx, word).map(|path| all && path.is_legacy()));
    let Some(root) = document(ctx, &key)? else {
        reply.null();
        return Ok(());
    };
    let (first, are_others_legacy, finder) = (first?, are_others_legacy?, PathFinder::new(root, &budget));
    if shape != JsonReplyFormat::Text {
        reply.array(words.len());
        for word in &words {
            let mut made = Vec::new();
            let nodes = found(&finder, &parsed_again(word), &mut made)?;
            reply.array(nodes.len());
            nodes
                .into_iter()
                .try_for_each(|node| charged(reply, node, &budget, |reply, node| shape.write(reply, node)))?;
        }
        return Ok(());
    }
    let mut text = JsonTextWriter::new(format, &budget, limit);
    match words[..] {
        [word] if !one(&mut text, &finder, &first)? => return Err(no_path(&shown(word), "")),
        [_] => {}
        _ => text.paths(&finder, &words, first.is_legacy() && are_others_legacy)?,
    }
    reply.bulk(&text.out);
    Ok(())
}

/// Writes the matches of one path as JSON text: an array, or only the first for a legacy path. Returns false if that has none.
fn one(
    text: &mut JsonTextWriter<'_>,
    finder: &PathFinder<'_>,
    path: &Path<'_>,
) -> Result<bool, CommandError> {
    let mut made = Vec::new();
    let nodes = found(finder, path, &mut made)?;
    match nodes.first() {
        Some(node) if path.is_legacy() => text.value(*node, 0)?,
        None if path.is_legacy() => return Ok(false),
        _ => text.list(&nodes, 0)?,
    }
    Ok(true)
}

/// JSON.MGET key [key ...] path. <https://redis.io/docs/latest/commands/json.mget/>
pub fn mget(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (word, keys) = args.rest(1).split_last().expect("the arity asks for a path");
    let (budget, limit) = (budget(ctx, args)?, ctx.settings.bulk_len_max);
    // As in Redis, a malformed path and a key of another type give null.
    let path = any_path(ctx, word).ok();
    reply.array(keys.len());
    for key in keys {
        let key = ctx.key(key);
        let mut text = JsonTextWriter::new(Format::default(), &budget, limit);
        match path.as_ref().zip(document(ctx, &key).ok().flatten()) {
            Some((path, root)) if one(&mut text, &PathFinder::new(root, &budget), path)? => {
                reply.bulk(&text.out)
            }
            _ => reply.null(),
        }
    }
    Ok(())
}
