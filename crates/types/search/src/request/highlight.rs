//! HIGHLIGHT and SUMMARIZE of FT.SEARCH. The node that replies finds the words of the query in the loaded texts again, so neither
//! the index nor the hits of shards carry offsets. <https://redis.io/docs/latest/develop/ai/search-and-query/advanced-concepts/highlight/>

use super::excerpt::{ExcerptOptions, FoundWord};
use crate::datum::Datum;
use crate::error::{Result, refusal};
use crate::meter::ResultMeter;
use crate::query::{Clause, SearchQuery, TermPattern};
use crate::schema::{FieldKind, Schema};
use crate::text::{STEMMED_FROM, TermKind, first_word, lower_case, stem};
use crate::words::{ArgumentReader, lossy};
use std::collections::BTreeMap;

/// Estimated time for folding, stemming and looking up a word, nanoseconds.
const WORD_NS: u64 = 500;

/// The arguments of HIGHLIGHT and SUMMARIZE. Each has the numbers of its fields, sorted; none stands for all.
#[derive(Debug, Default)]
pub(super) struct HighlightOptions {
    tags: Option<(Vec<usize>, [Vec<u8>; 2])>,
    summary: Option<(Vec<usize>, ExcerptOptions)>,
}

/// Parses `FIELDS count name ...`, if that comes next.
fn read_fields(reader: &mut ArgumentReader<'_>, schema: &Schema, option: &str) -> Result<Vec<usize>> {
    if schema.options.no_highlights {
        // The spelling is that of Redis.
        return Err(refusal!("Cannot use highlight/summarize because NOOFSETS was specified at index level"));
    }
    if !reader.accept("FIELDS") {
        return Ok(Vec::new());
    }
    let names = reader.counted(option).map_err(|_| refusal!("Bad arguments for {option}"))?.0;
    let number = |name: &&[u8]| {
        let name = lossy(name);
        schema.field(&name).map(|(number, _)| number).ok_or_else(|| refusal!("No such property `{name}`"))
    };
    let mut fields = names.iter().map(number).collect::<Result<Vec<_>>>()?;
    fields.sort_unstable();
    Ok(fields)
}

/// Returns the settings of an option, if it applies to the field with this number.
fn for_field<T>(option: Option<&(Vec<usize>, T)>, field: usize) -> Option<&T> {
    option
        .filter(|(fields, _)| fields.is_empty() || fields.binary_search(&field).is_ok())
        .map(|(_, settings)| settings)
}

impl HighlightOptions {
    /// Parses the arguments behind HIGHLIGHT.
    pub(super) fn read_tags(&mut self, reader: &mut ArgumentReader<'_>, schema: &Schema) -> Result<()> {
        let (fields, mut tags) =
            (read_fields(reader, schema, "HIGHLIGHT")?, [b"<b>".to_vec(), b"</b>".to_vec()]);
        if reader.accept("TAGS") {
            for tag in &mut tags {
                *tag = reader.bytes("TAGS").map_err(|_| refusal!("Bad arguments for HIGHLIGHT"))?.to_vec();
            }
        }
        self.tags = Some((fields, tags));
        Ok(())
    }

    /// Parses the arguments behind SUMMARIZE.
    pub(super) fn read_summary(&mut self, reader: &mut ArgumentReader<'_>, schema: &Schema) -> Result<()> {
        let fields = read_fields(reader, schema, "SUMMARIZE")?;
        let options = ExcerptOptions::read(reader).map_err(|_| refusal!("Bad arguments for SUMMARIZE"))?;
        self.summary = Some((fields, options));
        Ok(())
    }

    /// Returns the highlighter for a query; `None` without either option.
    pub(super) fn for_query(self, query: &SearchQuery, schema: &Schema) -> Option<Highlighter> {
        (self.tags.is_some() || self.summary.is_some()).then(|| {
            let mut highlighter = Highlighter {
                options: self,
                schema: schema.clone(),
                keys: BTreeMap::new(),
                patterns: Vec::new(),
            };
            highlighter.add_terms(query, &query.root);
            highlighter
        })
    }
}

/// Marks the words of a query in the TEXT fields of its results, and shortens these to the passages around them.
#[derive(Debug)]
pub(super) struct Highlighter {
    options: HighlightOptions,
    schema: Schema,
    /// Dictionary keys and patterns of the query, each with the number of its group.
    keys: BTreeMap<Vec<u8>, usize>,
    patterns: Vec<(TermPattern, usize)>,
}

impl Highlighter {
    fn add_terms(&mut self, query: &SearchQuery, clause: &Clause) {
        match clause {
            Clause::Terms(number) if query.groups[*number].kind == TermKind::Word => {
                let group = &query.groups[*number];
                self.keys.extend(group.keys.iter().map(|key| (key.clone(), *number)));
                self.patterns.extend(group.patterns.iter().map(|pattern| (pattern.clone(), *number)));
            }
            Clause::And(clauses, _) | Clause::Or(clauses) => {
                clauses.iter().for_each(|clause| self.add_terms(query, clause))
            }
            Clause::Optional(clause) | Clause::Weighted(_, clause) => self.add_terms(query, clause),
            _ => {}
        }
    }

    /// Returns the group of the query that a word in lower case belongs to.
    fn group_of(&self, word: &[u8], stems: bool, meter: &ResultMeter<'_>) -> Option<usize> {
        let by_stem = || {
            let stem = (stems && word.len() >= STEMMED_FROM).then(|| stem(self.schema.language, word))??;
            self.keys.get(&TermKind::Stem.key(&stem))
        };
        let by_pattern = || {
            let fits =
                |(pattern, _): &&(TermPattern, usize)| pattern.matches(word, |ns| meter.spend(ns).is_ok());
            self.patterns.iter().find(fits).map(|(_, group)| group)
        };
        self.keys.get(&TermKind::Word.key(word)).or_else(by_stem).or_else(by_pattern).copied()
    }

    /// Returns the words of a text that the query asks for.
    fn find(&self, text: &[u8], stems: bool, meter: &ResultMeter<'_>) -> Result<Vec<FoundWord>> {
        let (mut found, mut start, mut position) = (Vec::new(), 0, 0);
        while start < text.len() {
            let (word, len) = first_word(&text[start..]);
            meter.spend(if len > 0 { WORD_NS + len as u64 } else { 10 })?;
            let word = lower_case(&word);
            if len > 0 && !self.schema.is_stop_word(&word) {
                position += 1;
                if let Some(group) = self.group_of(&word, stems, meter) {
                    meter.take(size_of::<FoundWord>())?;
                    found.push(FoundWord { bytes: start..start + len, position, group });
                }
            }
            start += len.max(1);
        }
        meter.spend(0).map(|()| found)
    }

    /// Rewrites the value that a result has under this name, if it is the text of a field that an option applies to.
    pub(super) fn rewrite(&self, name: &[u8], value: &mut Datum, meter: &ResultMeter<'_>) -> Result<()> {
        let fields = &self.schema.fields;
        meter.spend(5 * fields.len() as u64)?;
        // The whole of a hash has its fields under their own names, not under those of the schema.
        let by_path = || fields.iter().position(|field| field.path.as_bytes() == name);
        let Some(field) = fields.iter().position(|field| field.name.as_bytes() == name).or_else(by_path)
        else {
            return Ok(());
        };
        let (FieldKind::Text { stems, .. }, Datum::Text(text)) = (fields[field].kind, value) else {
            return Ok(());
        };
        let (tags, summary) =
            (for_field(self.options.tags.as_ref(), field), for_field(self.options.summary.as_ref(), field));
        if tags.is_none() && summary.is_none() {
            return Ok(());
        }
        let found = self.find(text, stems, meter)?;
        // As in Redis, a text with nothing to highlight stays whole.
        let summary = summary.filter(|_| tags.is_none() || !found.is_empty());
        let [open, close] = tags.map_or([&[][..]; 2], |[open, close]| [&open[..], &close[..]]);
        let passages = summary.map_or_else(
            || std::iter::once(0..text.len()).collect(),
            |summary| summary.passages(text, &found),
        );
        let end = summary.filter(|_| !found.is_empty()).map_or(&[][..], |summary| &summary.separator);
        meter.take(found.len() * (open.len() + close.len()) + passages.len() * end.len())?;
        let mut rewritten = Vec::new();
        for passage in passages {
            let (mut from, first) =
                (passage.start, found.partition_point(|word| word.bytes.start < passage.start));
            let copy = |part: &[u8], to: &mut Vec<u8>| match summary {
                Some(_) => ExcerptOptions::copy_on_one_line(part, to),
                None => to.extend_from_slice(part),
            };
            for word in found[first..].iter().take_while(|word| word.bytes.end <= passage.end) {
                copy(&text[from..word.bytes.start], &mut rewritten);
                [open, &text[word.bytes.clone()], close]
                    .into_iter()
                    .for_each(|part| rewritten.extend_from_slice(part));
                from = word.bytes.end;
            }
            copy(&text[from..passage.end], &mut rewritten);
            rewritten.extend_from_slice(end);
        }
        meter.give_back(size_of_val(&*found));
        *text = rewritten;
        Ok(())
    }
}
