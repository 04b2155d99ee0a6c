//! The definition of an index: the keys that it covers and their fields.

mod field;
mod options;

pub(crate) use field::{FLOAT_TYPES, FieldKind, METRICS, SchemaField, VectorOptions};

use crate::error::left_out;
use crate::error::{Result, refusal, unsupported};
use crate::text::{LANGUAGES, STOP_WORDS, lower_case};
use crate::words::{ArgumentReader, OwnedCall, by_name};
use options::IndexOptions;
use rust_stemmers::Algorithm;

/// Most fields of an index, as in Redis.
pub(crate) const FIELDS_MAX: usize = 1024;

/// The definition of a schema field, and the command arguments that it was parsed from.
type ParsedField<'a> = (SchemaField, &'a [&'a [u8]]);

/// The definition of an index, as FT.CREATE and FT.ALTER give it: name, key prefixes, language, stop words and fields.
#[derive(Clone, Debug, PartialEq)]
pub struct Schema {
    pub(crate) name: String,
    pub(crate) is_json: bool,
    pub(crate) prefixes: Vec<Vec<u8>>,
    pub(crate) language: Algorithm,
    /// Factor of all scores.
    pub(crate) score: f64,
    /// Sorted stop words, unless they are the default ones.
    pub(crate) stop_words: Option<Vec<Vec<u8>>>,
    pub(crate) options: IndexOptions,
    pub(crate) fields: Vec<SchemaField>,
    /// Arguments of an FT.CREATE that gives this definition.
    arguments: OwnedCall,
}

impl Schema {
    /// Parses the arguments of FT.CREATE.
    ///
    /// # Errors
    /// If they are malformed, or name an option that is not supported.
    pub fn parse(arguments: &[&[u8]]) -> Result<Schema> {
        if !cfg!(feature = "indexes") {
            return Err(left_out());
        }
        let mut reader = ArgumentReader(arguments);
        let mut schema = Schema {
            name: reader.text("the index name")?.to_owned(),
            is_json: false,
            prefixes: Vec::new(),
            language: Algorithm::English,
            score: 1.0,
            stop_words: None,
            options: IndexOptions::default(),
            fields: Vec::new(),
            arguments: Vec::new(),
        };
        while !reader.accept("SCHEMA") {
            schema.read_option(&mut reader)?;
        }
        if schema.prefixes.is_empty() {
            schema.prefixes.push(Vec::new());
        }
        schema.arguments =
            arguments[..arguments.len() - reader.0.len()].iter().map(|word| word.to_vec()).collect();
        schema.add(schema.read_fields(reader)?)?;
        Ok(schema)
    }

    fn read_option(&mut self, reader: &mut ArgumentReader<'_>) -> Result<()> {
        let option = &*reader.keyword().ok_or_else(|| refusal!("No schema found"))?;
        match option {
            "ON" => {
                let kind = reader.text(option)?;
                self.is_json = by_name(&[("HASH", false), ("JSON", true)], kind)
                    .ok_or_else(|| refusal!("Invalid rule type: {kind}"))?;
            }
            "PREFIX" => {
                self.prefixes = reader.counted(option)?.0.iter().map(|prefix| prefix.to_vec()).collect()
            }
            "LANGUAGE" => self.language = read_language(reader)?,
            "SCORE" => self.score = reader.within(option, 0.0, 1.0)?,
            "STOPWORDS" => self
                .stop_words
                .insert(reader.counted(option)?.0.iter().map(|word| lower_case(word)).collect())
                .sort(),
            "PAYLOAD_FIELD" | "TEMPORARY" | "INDEXALL" => return Err(unsupported(option)),
            _ if self.options.read(option, reader)? => {}
            _ => return Err(refusal!("Unknown argument `{option}`")),
        }
        Ok(())
    }

    /// Parses definitions of fields.
    pub(crate) fn read_fields<'a>(&self, mut reader: ArgumentReader<'a>) -> Result<Vec<ParsedField<'a>>> {
        let mut fields = Vec::new();
        while !reader.is_empty() {
            let before = reader.0;
            fields.push((
                SchemaField::read(&mut reader, self.is_json)?,
                &before[..before.len() - reader.0.len()],
            ));
        }
        if fields.is_empty() { Err(refusal!("Fields arguments are missing")) } else { Ok(fields) }
    }

    /// Appends fields that `read_fields` has returned.
    pub(crate) fn add(&mut self, fields: Vec<ParsedField<'_>>) -> Result<()> {
        for (field, arguments) in fields {
            if self.field(&field.name).is_some() {
                return Err(refusal!("Duplicate field in schema - {}", field.name));
            }
            if self.fields.len() == FIELDS_MAX {
                return Err(refusal!("Schema is limited to {FIELDS_MAX} fields"));
            }
            self.arguments.extend(arguments.iter().map(|word| word.to_vec()));
            self.fields.push(field);
        }
        Ok(())
    }

    /// Name of the index.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// True if the index covers JSON documents, and false for hashes.
    pub fn is_json(&self) -> bool {
        self.is_json
    }

    /// Prefixes of the keys that the index covers.
    pub fn prefixes(&self) -> &[Vec<u8>] {
        &self.prefixes
    }

    /// Arguments of an FT.CREATE that gives this definition.
    pub fn arguments(&self) -> &OwnedCall {
        &self.arguments
    }

    /// Returns the words with which FT.ALTER makes this definition of an `earlier` one; `None` if it cannot.
    pub(crate) fn words_added_to(&self, earlier: &Schema) -> Option<&[Vec<u8>]> {
        self.arguments
            .strip_prefix(&earlier.arguments[..])
            .filter(|_| self.fields.starts_with(&earlier.fields))
    }

    /// True if the key has one of the prefixes.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Returns the field of this name, with its number.
    pub(crate) fn field(&self, name: &str) -> Option<(usize, &SchemaField)> {
        self.fields.iter().enumerate().find(|(_, field)| field.name == name)
    }

    pub(crate) fn is_stop_word(&self, word: &[u8]) -> bool {
        match &self.stop_words {
            Some(words) => words.binary_search_by_key(&word, Vec::as_slice).is_ok(),
            None => STOP_WORDS.binary_search_by_key(&word, |word| word.as_bytes()).is_ok(),
        }
    }
}

/// Reads the argument of LANGUAGE.
pub(crate) fn read_language(reader: &mut ArgumentReader<'_>) -> Result<Algorithm> {
    let name = reader.text("LANGUAGE")?;
    by_name(LANGUAGES, name).ok_or_else(|| unsupported(&format!("LANGUAGE {name}")))
}
