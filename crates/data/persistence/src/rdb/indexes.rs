//! The definitions of search indexes that Redis keeps in its snapshots (`ft_index0`), turned into the commands that create them.

use redoubt_store::search::OwnedCall;
use redoubt_store::search::codec::{DEFINITIONS_FIELD, UNREADABLE_FIELD, encode};

/// Names of the search modules of Redis and of Valkey.
pub(super) const REDIS_SEARCH: &str = "ft_index0";
pub(super) const VALKEY_SEARCH: &str = "Vk-Search";

/// The first version in which INDEXALL follows the language.
const INDEX_ALL_FROM: u64 = 24;

/// Flags of an index.
const OWN_STOP_WORDS: u64 = 0x8;
const SYNONYMS: u64 = 0x100;
const TEMPORARY: u64 = 0x200;

/// Options of an index by the flags that they clear.
const OMISSIONS: &[(u64, &str)] = &[(0x1, "NOOFFSETS"), (0x2, "NOFIELDS"), (0x10, "NOFREQS"), (0x40, "NOHL")];

/// Options of a field by their flags, in the order that FT.CREATE has them.
const OPTIONS: &[(u64, &str)] = &[
    (2, "NOSTEM"),
    (8, "PHONETIC dm:en"),
    (64, "WITHSUFFIXTRIE"),
    (256, "INDEXEMPTY"),
    (512, "INDEXMISSING"),
    (1, "SORTABLE"),
    (33, "UNF"),
    (4, "NOINDEX"),
];

/// Languages by their numbers.
const LANGUAGES: &[(u64, &str)] = &[
    (0, "english"),
    (1, "arabic"),
    (5, "danish"),
    (6, "dutch"),
    (7, "finnish"),
    (8, "french"),
    (9, "german"),
    (10, "greek"),
    (12, "hungarian"),
    (13, "italian"),
    (18, "norwegian"),
    (19, "portuguese"),
    (20, "romanian"),
    (21, "russian"),
    (22, "spanish"),
    (23, "swedish"),
    (24, "tamil"),
    (25, "turkish"),
];

/// One number, double or string of the data that Redis's search module stores in an RDB file.
#[derive(Debug)]
pub(super) enum ModuleItem {
    Number(u64),
    Double(f64),
    Text(Vec<u8>),
}

/// Returns the name and the value of an auxiliary field that stands for the data of a search module.
pub(super) fn as_field(module: &str, version: u64, items: &[ModuleItem]) -> (Vec<u8>, Vec<u8>) {
    let mut reader = DefinitionReader { items, version, words: Vec::new() };
    if module == REDIS_SEARCH
        && let Some(calls) = reader.all()
    {
        return (DEFINITIONS_FIELD.into(), encode(&calls));
    }
    let texts =
        items.iter().filter_map(|item| if let ModuleItem::Text(text) = item { Some(text) } else { None });
    let words = texts
        .flat_map(|text| text.split(|byte| !byte.is_ascii_graphic()))
        .filter(|word| (2..100).contains(&word.len()));
    let words: Vec<_> = words.take(200).map(String::from_utf8_lossy).collect();
    let text = format!(
        "the layout of {module}, version {version}, is not known. Send FT.CREATE again for the indexes and fields named there: {}",
        words.join(" ")
    );
    (UNREADABLE_FIELD.into(), text.into())
}

/// Turns the search index definitions of a Redis RDB file into the arguments of commands that create them. Its methods
/// return `None` where the layout is not the known one.
struct DefinitionReader<'a> {
    items: &'a [ModuleItem],
    version: u64,
    /// Arguments that were read and not yet taken.
    words: OwnedCall,
}

impl DefinitionReader<'_> {
    fn number(&mut self) -> Option<u64> {
        if let ModuleItem::Number(number) = self.items.split_off_first()? { Some(*number) } else { None }
    }

    fn double(&mut self) -> Option<f64> {
        if let ModuleItem::Double(number) = self.items.split_off_first()? { Some(*number) } else { None }
    }

    fn text(&mut self) -> Option<Vec<u8>> {
        let ModuleItem::Text(text) = self.items.split_off_first()? else { return None };
        Some(text.strip_suffix(b"\0").unwrap_or(text).to_vec())
    }

    /// Reads a count and as many texts.
    fn texts(&mut self) -> Option<Vec<Vec<u8>>> {
        (0..self.number()?).map(|_| self.text()).collect()
    }

    fn push(&mut self, words: &str) {
        self.words.extend(words.split(' ').map(Vec::from));
    }

    fn list(&mut self, option: &str) -> Option<()> {
        let texts = self.texts()?;
        self.push(&format!("{option} {}", texts.len()));
        self.words.extend(texts);
        Some(())
    }

    fn all(&mut self) -> Option<Vec<OwnedCall>> {
        let (_when, count) = (self.number()?, self.number()?);
        let calls: Vec<_> = (0..count).map(|_| self.index()).collect::<Option<_>>()?;
        self.items.is_empty().then(|| calls.concat())
    }

    /// Returns the calls for one index and its aliases.
    fn index(&mut self) -> Option<Vec<OwnedCall>> {
        let (name, flags) = (self.text()?, self.number()?);
        self.push("SCHEMA");
        (0..self.number()?).try_for_each(|_| self.field())?;
        let head = vec!["FT._CREATEIFNX".into(), name.clone(), "ON".into(), self.text()?];
        let fields = std::mem::replace(&mut self.words, head);
        self.list("PREFIX")?;
        for option in ["FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"] {
            for text in self.texts()? {
                self.words.extend([option.into(), text]);
            }
        }
        let (score, language) = (self.double()?, self.number()?);
        let language =
            LANGUAGES.iter().find(|(number, _)| *number == language).map_or("unknown", |(_, name)| name);
        self.push(&format!("LANGUAGE {language} SCORE {score}"));
        OMISSIONS.iter().filter(|(flag, _)| flags & flag == 0).for_each(|(_, option)| self.push(option));
        if self.version >= INDEX_ALL_FROM {
            self.number()?;
        }
        if flags & OWN_STOP_WORDS != 0 {
            self.list("STOPWORDS")?;
        }
        let mut calls = Vec::new();
        for _ in 0..if flags & SYNONYMS != 0 { self.number()? } else { 0 } {
            let word = self.text()?;
            calls.extend(
                self.texts()?
                    .into_iter()
                    .map(|group| vec!["FT.SYNUPDATE".into(), name.clone(), group, word.clone()]),
            );
        }
        let timeout_ms = self.number()?;
        if flags & TEMPORARY != 0 {
            self.push(&format!("TEMPORARY {}", timeout_ms / 1000));
        }
        calls.extend(
            self.texts()?.into_iter().map(|alias| vec!["FT._ALIASADDIFNX".into(), alias, name.clone()]),
        );
        calls.insert(0, [std::mem::take(&mut self.words), fields].concat());
        Some(calls)
    }

    fn field(&mut self) -> Option<()> {
        let name = self.text()?;
        for path in self.texts()? {
            self.words.extend([path, "AS".into()]);
        }
        self.words.push(name);
        let (kind, options, _place) = (self.number()?, self.number()?, self.number()?);
        match kind {
            1 => {
                self.number().and(self.double()).map(|weight| self.push(&format!("TEXT WEIGHT {weight}")))?
            }
            2 => self.push("NUMERIC"),
            4 => self.push("GEO"),
            8 => {
                let (flags, separator) = (self.number()?, self.text()?);
                self.push(if flags & 1 != 0 { "TAG CASESENSITIVE" } else { "TAG" });
                if !separator.is_empty() {
                    self.words.extend(["SEPARATOR".into(), separator]);
                }
            }
            16 => self.vector()?,
            32 => self.number().map(|_| self.push("GEOSHAPE"))?,
            _ => return None,
        }
        OPTIONS
            .iter()
            .filter(|(flags, _)| options & flags == *flags)
            .for_each(|(_, option)| self.push(option));
        Some(())
    }

    fn vector(&mut self) -> Option<()> {
        let (_bytes, algorithm) = (self.number()?, self.number()?);
        // Since Redis Stack 7.2 a graph stands behind a buffer of new vectors, which has one number of its own.
        let is_graph = algorithm == 1 || algorithm == 2 && (self.number()?, self.number()?).0 == 1;
        let float =
            ["FLOAT32", "FLOAT64", "BFLOAT16", "FLOAT16", "INT8", "UINT8"].get(self.number()? as usize)?;
        let (dimensions, metric) = (self.number()?, ["L2", "IP", "COSINE"].get(self.number()? as usize)?);
        let format = format!("TYPE {float} DIM {dimensions} DISTANCE_METRIC {metric}");
        // Sizes of allocations come first among the numbers that are left, and the parameters of a graph last, before its EPSILON.
        let count = self.items.iter().take_while(|item| !matches!(item, ModuleItem::Text(_))).count();
        let rest = self
            .items
            .split_off(..count)?
            .iter()
            .map_while(|item| if let ModuleItem::Number(number) = item { Some(number) } else { None });
        match rest.collect::<Vec<_>>()[..] {
            [_, .., links, effort, runtime] if is_graph => self.push(&format!(
                "VECTOR HNSW 12 {format} M {links} EF_CONSTRUCTION {effort} EF_RUNTIME {runtime}"
            )),
            _ if algorithm == 0 => self.push(&format!("VECTOR FLAT 6 {format}")),
            _ => return None,
        }
        Some(())
    }
}
