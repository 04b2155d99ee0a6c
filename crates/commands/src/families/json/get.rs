//! JSON.GET and JSON.MGET.

use super::{NO_FORMAT, ROOT, any_path, document, no_path, shown};
use crate::args::{Args, Cursor};
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::json::{Document, Format, Node, Path, Printer, View, write_string};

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
fn found<'d>(
    path: &Path<'_>,
    root: Node<'d>,
    made: &'d mut Vec<Document>,
) -> Result<Vec<Node<'d>>, CommandError> {
    let endless = |error| CommandError::owned(format!("ERR {error}"));
    Ok(if path.is_projection() {
        *made = path.compute(root).map_err(endless)?;
        made.iter().map(Document::root).collect()
    } else {
        path.find(root).map_err(endless)?.into_iter().map(|place| root.other(place)).collect()
    })
}

/// Builds the text of a JSON reply, up to a size limit.
struct JsonTextWriter<'s> {
    out: Vec<u8>,
    format: Format<'s>,
    limit: usize,
}

impl JsonTextWriter<'_> {
    fn value(&mut self, node: Node<'_>, level: usize) -> Result<(), CommandError> {
        let more = Printer::new(node.place(), level).write(node, &self.format, &mut self.out, self.limit);
        if more { Err(CommandError::StringTooLong) } else { Ok(()) }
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
        Ok(())
    }

    /// Writes what several paths have found, as an object with a member for each.
    fn paths(&mut self, root: Node<'_>, words: &[&[u8]], paths: &[Path<'_>]) -> Result<(), CommandError> {
        let is_legacy = paths.iter().all(Path::is_legacy);
        let mut count = 0;
        self.out.push(b'{');
        for (index, (word, path)) in words.iter().zip(paths).enumerate() {
            if words[..index].contains(word) {
                continue;
            }
            if count > 0 {
                self.out.push(b',');
            }
            count += 1;
            self.format.line(1, &mut self.out);
            write_string(word, &mut self.out);
            self.out.push(b':');
            self.out.extend_from_slice(self.format.space);
            let mut made = Vec::new();
            let nodes = found(path, root, &mut made)?;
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
    let limit = ctx.settings.bulk_len_max;
    let key = ctx.key(args.get(1));
    let Some(root) = document(ctx, &key)? else {
        reply.null();
        return Ok(());
    };
    if shape != JsonReplyFormat::Text {
        reply.array(words.len());
        for word in &words {
            let mut made = Vec::new();
            let nodes = found(&any_path(word)?, root, &mut made)?;
            reply.array(nodes.len());
            nodes.into_iter().for_each(|node| shape.write(reply, node));
        }
        return Ok(());
    }
    let mut text = JsonTextWriter { out: Vec::new(), format, limit };
    if let [word] = words[..] {
        one(&mut text, root, word, &any_path(word)?)?;
    } else {
        let paths: Vec<Path<'_>> = words.iter().map(|word| any_path(word)).collect::<Result<_, _>>()?;
        text.paths(root, &words, &paths)?;
    }
    reply.bulk(&text.out);
    Ok(())
}

/// Writes the matches of one path as JSON text: an array, or only the first for a legacy path, which fails if it has none.
fn one(
    text: &mut JsonTextWriter<'_>,
    root: Node<'_>,
    word: &[u8],
    path: &Path<'_>,
) -> Result<(), CommandError> {
    let mut made = Vec::new();
    let nodes = found(path, root, &mut made)?;
    match nodes.first() {
        Some(node) if path.is_legacy() => text.value(*node, 0),
        None if path.is_legacy() => Err(no_path(&shown(word), "")),
        _ => text.list(&nodes, 0),
    }
}

/// JSON.MGET key [key ...] path. <https://redis.io/docs/latest/commands/json.mget/>
pub fn mget(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (word, keys) = args.rest(1).split_last().expect("the arity asks for a path");
    let path = Path::parse(word).ok();
    let limit = ctx.settings.bulk_len_max;
    reply.array(keys.len());
    for key in keys {
        let key = ctx.key(key);
        // What goes wrong with a key is null for that key alone.
        let root = document(ctx, &key).ok().flatten();
        let mut text = JsonTextWriter { out: Vec::new(), format: Format::default(), limit };
        match path.as_ref().zip(root).map(|(path, root)| one(&mut text, root, word, path)) {
            Some(Ok(())) => reply.bulk(&text.out),
            _ => reply.null(),
        }
    }
    Ok(())
}
