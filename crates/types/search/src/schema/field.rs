//! The definition of one field of an index.

use crate::error::{Result, refusal, unsupported};
use crate::words::{ArgumentReader, by_name, lossy};
use redoubt_json::Path;
use redoubt_vectors::{DIMENSIONS_MAX, FloatType, GraphOptions, Metric, VectorFormat};

pub(crate) const FLOAT_TYPES: &[(&str, FloatType)] = &[
    ("FLOAT32", FloatType::Single),
    ("FLOAT16", FloatType::Half),
    ("BFLOAT16", FloatType::Brain),
    ("FLOAT64", FloatType::Double),
];
pub(crate) const METRICS: &[(&str, Metric)] =
    &[("COSINE", Metric::Cosine), ("L2", Metric::L2), ("IP", Metric::InnerProduct)];

/// Greatest `M` and `EF_CONSTRUCTION`. They bound the time of one write.
const LINKS_MAX: usize = 512;
const EFFORT_MAX: usize = 4096;

/// Options of a VECTOR field: the format of its vectors, FLAT or HNSW with its parameters, and the defaults for searches.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct VectorOptions {
    pub(crate) format: VectorFormat,
    /// `None` for FLAT.
    pub(crate) graph: Option<GraphOptions>,
    /// `EF_RUNTIME`.
    pub(crate) effort: usize,
    /// Share of the radius by which a range search of the graph looks further.
    pub(crate) epsilon: f32,
}

/// Type of a field, with the options of that type.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum FieldKind {
    Text { weight: f64, stems: bool },
    Tag { separator: Option<u8>, keeps_case: bool },
    Numeric,
    Geo,
    Vector(VectorOptions),
}

/// The definition of one field of an index: its path, name, type and options.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SchemaField {
    /// Field of a hash, or JSON path.
    pub(crate) path: String,
    /// Name in queries.
    pub(crate) name: String,
    pub(crate) kind: FieldKind,
    pub(crate) is_sortable: bool,
    /// True if values are sorted in lower case: SORTABLE without UNF.
    pub(crate) is_normalized: bool,
    /// False with NOINDEX.
    pub(crate) is_indexed: bool,
    pub(crate) indexes_empty: bool,
    pub(crate) indexes_missing: bool,
    /// WITHSUFFIXTRIE, which only FT.INFO shows: suffixes are found without it.
    pub(crate) has_suffix_trie: bool,
}

impl SchemaField {
    pub(super) fn read(reader: &mut ArgumentReader<'_>, is_json: bool) -> Result<SchemaField> {
        let path = reader.text("SCHEMA")?;
        let name = reader.alias()?.unwrap_or(path);
        if is_json && !Path::parse(path.as_bytes()).is_ok_and(|path| !path.is_projection()) {
            return Err(refusal!("Invalid JSONPath '{path}' in attribute '{name}'"));
        }
        let kind = match reader.keyword().as_deref() {
            Some("TEXT") => FieldKind::Text { weight: 1.0, stems: true },
            Some("TAG") => FieldKind::Tag { separator: (!is_json).then_some(b','), keeps_case: false },
            Some("NUMERIC") => FieldKind::Numeric,
            Some("GEO") => FieldKind::Geo,
            Some("VECTOR") => FieldKind::Vector(VectorOptions::read(reader)?),
            Some("GEOSHAPE") => return Err(unsupported("GEOSHAPE")),
            Some(_) => return Err(refusal!("Invalid field type for field `{name}`")),
            None => return Err(refusal!("Field `{name}` does not have a type")),
        };
        let mut field = SchemaField {
            path: path.to_owned(),
            name: name.to_owned(),
            kind,
            is_sortable: false,
            is_normalized: false,
            is_indexed: true,
            indexes_empty: false,
            indexes_missing: false,
            has_suffix_trie: false,
        };
        while field.read_option(reader)? {}
        field.is_normalized &= !is_json
            && matches!(field.kind, FieldKind::Text { .. } | FieldKind::Tag { keeps_case: false, .. });
        Ok(field)
    }

    /// Reads one option. Returns false if the next field begins instead.
    fn read_option(&mut self, reader: &mut ArgumentReader<'_>) -> Result<bool> {
        let mut rest = *reader;
        let Some(option) = rest.keyword() else { return Ok(false) };
        // A field may be called "weight" or "separator".
        let follower = { rest }.keyword().unwrap_or_default();
        let is_name = ["AS", "TEXT", "TAG", "NUMERIC", "GEO", "VECTOR"].contains(&&*follower);
        match (&*option, &mut self.kind) {
            ("WEIGHT" | "SEPARATOR" | "PHONETIC", _) if is_name => return Ok(false),
            ("WEIGHT", FieldKind::Text { weight, .. }) => *weight = rest.within("weight", 0.0, f64::MAX)?,
            ("NOSTEM", FieldKind::Text { stems, .. }) => *stems = false,
            ("PHONETIC", FieldKind::Text { .. }) => return Err(unsupported(&option)),
            ("SEPARATOR", FieldKind::Tag { separator, .. }) => match rest.bytes(&option)? {
                [byte] => *separator = Some(*byte),
                other => {
                    return Err(refusal!("Tag separator must be a single character. Got `{}`", lossy(other)));
                }
            },
            ("CASESENSITIVE", FieldKind::Tag { keeps_case, .. }) => *keeps_case = true,
            ("WITHSUFFIXTRIE", FieldKind::Text { .. } | FieldKind::Tag { .. }) => self.has_suffix_trie = true,
            ("INDEXEMPTY", FieldKind::Text { .. } | FieldKind::Tag { .. }) => self.indexes_empty = true,
            ("INDEXMISSING", _) => self.indexes_missing = true,
            (_, FieldKind::Vector(_)) => return Ok(false),
            ("SORTABLE", _) => (self.is_sortable, self.is_normalized) = (true, true),
            ("UNF", _) if self.is_sortable => self.is_normalized = false,
            ("NOINDEX", _) => self.is_indexed = false,
            _ => return Ok(false),
        }
        *reader = rest;
        Ok(true)
    }

    /// Number of times that each occurrence of a term in this field counts: the weight as a whole number, as in Redis.
    /// A stem has a fifth of the weight.
    pub(crate) fn frequency(&self, is_stem: bool) -> u64 {
        match self.kind {
            FieldKind::Text { weight, .. } => {
                ((if is_stem { weight / 5.0 } else { weight }) as u32).max(1).into()
            }
            _ => 1,
        }
    }

    /// True if the index holds the values that SORTBY compares, so that no document has to be loaded for that.
    pub(crate) fn sorts_in_index(&self) -> bool {
        self.kind == FieldKind::Numeric || (self.is_sortable && self.kind != FieldKind::Geo)
    }
}

impl VectorOptions {
    fn read(reader: &mut ArgumentReader<'_>) -> Result<VectorOptions> {
        let algorithm = reader.text("vector similarity algorithm")?.to_ascii_uppercase();
        let mut graph = match &*algorithm {
            "FLAT" => None,
            "HNSW" => Some(GraphOptions { links: 16, effort: 200 }),
            _ => return Err(unsupported(&format!("VECTOR {algorithm}"))),
        };
        let mut reader = reader.counted("vector similarity number of parameters")?;
        let (mut float, mut dimensions, mut metric, mut effort, mut epsilon) = (None, None, None, 10, 0.01);
        while let Some(option) = reader.keyword() {
            let label = &format!("vector similarity {algorithm} index {}", option.to_ascii_lowercase());
            match (&*option, &mut graph) {
                ("TYPE", _) => float = Some(choice(FLOAT_TYPES, &option, reader.text(label)?)?),
                ("DIM", _) => dimensions = Some(reader.within(label, 1, DIMENSIONS_MAX)?),
                ("DISTANCE_METRIC", _) => metric = Some(choice(METRICS, &option, reader.text(label)?)?),
                // Memory is taken as it is needed.
                ("INITIAL_CAP" | "BLOCK_SIZE", _) => _ = reader.number::<u64>(label)?,
                ("M", Some(graph)) => graph.links = reader.within(label, 2, LINKS_MAX)?,
                ("EF_CONSTRUCTION", Some(graph)) => graph.effort = reader.within(label, 1, EFFORT_MAX)?,
                ("EF_RUNTIME", Some(_)) => effort = reader.within(label, 1, usize::MAX)?,
                ("EPSILON", Some(_)) => epsilon = reader.within(label, 0.0, f32::MAX)?,
                _ => return Err(refusal!("Bad arguments for algorithm {algorithm}: {option}")),
            }
        }
        let missing = |option| {
            refusal!(
                "Missing mandatory parameter: cannot create {algorithm} index without specifying {option} argument"
            )
        };
        let format = VectorFormat {
            float: float.ok_or_else(|| missing("TYPE"))?,
            dimensions: dimensions.ok_or_else(|| missing("DIM"))?,
            metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
        };
        Ok(VectorOptions { format, graph, effort, epsilon })
    }
}

fn choice<T: Copy>(table: &[(&str, T)], option: &str, name: &str) -> Result<T> {
    by_name(table, name).ok_or_else(|| unsupported(&format!("{option} {name}")))
}
