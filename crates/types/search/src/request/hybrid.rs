//! FT.HYBRID: a text search and a vector search whose rankings are fused. <https://redis.io/docs/latest/commands/ft.hybrid/>

use super::options::CommonOptions;
use crate::datum::Datum;
use crate::error::{Result, refusal};
use crate::pipeline::{AggregatePipeline, ColumnSource};
use crate::query::{Clause, Proximity, vector_clause};
use crate::schema::Schema;
use crate::select::{Hit, HitSelection, Hits, RankBy};
use crate::words::ArgumentReader;
use redoubt_vectors::Metric;
use std::collections::BTreeMap;

/// The method by which FT.HYBRID merges its text and vector rankings: reciprocal rank fusion or a weighted sum.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fusion {
    /// Reciprocal rank fusion with this constant.
    Ranks(f64),
    /// The sum of the text score and the similarity, with these weights.
    Linear([f64; 2]),
}

/// The parsed options of FT.HYBRID before its pipeline: those of the vector search, the fusion method and the score aliases.
struct HybridArguments<'a> {
    filter: &'a [u8],
    nearest: usize,
    radius: Option<f32>,
    vector_options: Vec<(String, &'a [u8])>,
    fusion: Fusion,
    /// Hits of each search that take part.
    window: usize,
    /// Names of the text score, of the similarity and of the fused score.
    aliases: [Option<&'a str>; 3],
}

impl<'a> HybridArguments<'a> {
    /// Parses the arguments behind the field and the vector of VSIM.
    fn read_vector(&mut self, reader: &mut ArgumentReader<'a>) -> Result<()> {
        let is_range = reader.accept("RANGE");
        if is_range || reader.accept("KNN") {
            self.read_vector_options(reader.counted("VSIM")?)?;
        }
        if is_range != self.radius.is_some() {
            return Err(refusal!("RANGE needs RADIUS, and KNN has none"));
        }
        if reader.accept("FILTER") {
            if { *reader }.number::<usize>("FILTER").is_ok() {
                let mut counted = reader.counted("FILTER")?;
                self.filter = counted.bytes("FILTER")?;
                self.read_vector_options(counted)?;
            } else {
                self.filter = reader.bytes("FILTER")?;
            }
        }
        self.read_alias(1, reader).map(drop)
    }

    fn read_vector_options(&mut self, mut reader: ArgumentReader<'a>) -> Result<()> {
        while let Some(option) = reader.keyword() {
            match &*option {
                "K" => self.nearest = reader.number(&option)?,
                "RADIUS" => self.radius = Some(reader.within(&option, 0.0, f32::MAX)?),
                "YIELD_SCORE_AS" => self.aliases[1] = Some(reader.text(&option)?),
                _ => self.vector_options.push((option.clone(), reader.bytes(&option)?)),
            }
        }
        Ok(())
    }

    /// Parses YIELD_SCORE_AS, if that comes next.
    fn read_alias(&mut self, score: usize, reader: &mut ArgumentReader<'a>) -> Result<bool> {
        let is_there = reader.accept("YIELD_SCORE_AS");
        if is_there {
            self.aliases[score] = Some(reader.text("YIELD_SCORE_AS")?);
        }
        Ok(is_there)
    }

    fn read_combine(&mut self, reader: &mut ArgumentReader<'a>) -> Result<()> {
        if reader.accept("LINEAR") {
            self.fusion = Fusion::Linear([0.3, 0.7]);
        } else if !reader.accept("RRF") {
            return Err(refusal!("COMBINE must be followed by RRF or LINEAR"));
        }
        let has_options = { *reader }.number::<usize>("COMBINE").is_ok();
        let mut options = if has_options { reader.counted("COMBINE")? } else { ArgumentReader(&[]) };
        while let Some(option) = options.keyword() {
            match (&*option, &mut self.fusion) {
                ("CONSTANT", Fusion::Ranks(value))
                | ("ALPHA", Fusion::Linear([value, _]))
                | ("BETA", Fusion::Linear([_, value])) => *value = options.number(&option)?,
                ("WINDOW", _) => self.window = options.within(&option, 1, usize::MAX)?,
                ("YIELD_SCORE_AS", _) => self.aliases[2] = Some(options.text(&option)?),
                _ => return Err(refusal!("Unknown argument `{option}` for COMBINE")),
            }
        }
        self.read_alias(2, reader).map(drop)
    }

    /// Adds the VSIM clause, KNN or RANGE, to the selection of the filter, and ranks its hits by vector distance.
    fn add_vector(
        &self,
        selection: &mut HitSelection,
        (field, parameter): (&str, &str),
        schema: &Schema,
        options: &CommonOptions<'_>,
    ) -> Result<()> {
        let mut vector = vector_clause(schema, field, parameter, &options.query)?;
        self.vector_options.iter().try_for_each(|(option, value)| vector.set(option, value, schema))?;
        let query = &mut selection.query;
        query.vectors.push(vector);
        match self.radius {
            Some(radius) => {
                query.root = Clause::And(
                    vec![std::mem::take(&mut query.root), Clause::Within { vector: 0, radius }],
                    Proximity::default(),
                )
            }
            None => query.nearest = Some(self.nearest),
        }
        selection.order.by = RankBy::Distance(0);
        Ok(())
    }
}

/// Parses the arguments behind the name of the index. Returns the selections of the text and of the vector.
pub(super) fn parse<'a>(
    mut reader: ArgumentReader<'a>,
    schema: &Schema,
    options: &mut CommonOptions<'a>,
    pipeline: &mut AggregatePipeline,
) -> Result<(Fusion, Vec<HitSelection>)> {
    let mut hybrid = HybridArguments {
        filter: b"*",
        nearest: 10,
        radius: None,
        vector_options: Vec::new(),
        fusion: Fusion::Ranks(60.0),
        window: 20,
        aliases: [None; 3],
    };
    options.query.dialect = 2;
    if !reader.accept("SEARCH") {
        return Err(refusal!("SEARCH argument is required"));
    }
    let text = reader.bytes("SEARCH")?;
    while !reader.accept("VSIM") {
        if !hybrid.read_alias(0, &mut reader)? {
            options.read(
                &reader.keyword().ok_or_else(|| refusal!("VSIM argument is required"))?,
                &mut reader,
                schema,
            )?;
        }
    }
    let field = reader.property("VSIM")?;
    let parameter = reader.text("VSIM").ok().and_then(|name| name.strip_prefix('$'));
    let parameter =
        parameter.ok_or_else(|| refusal!("The vector of VSIM must be a parameter, such as $vector"))?;
    hybrid.read_vector(&mut reader)?;
    let mut has_load = false;
    while let Some(keyword) = reader.keyword() {
        has_load |= keyword == "LOAD";
        match &*keyword {
            "COMBINE" => hybrid.read_combine(&mut reader)?,
            // Any order will do then.
            "NOSORT" => {}
            _ if pipeline.read_step(&keyword, &mut reader, schema)? => {}
            _ => options.read(&keyword, &mut reader, schema)?,
        }
    }
    let loaded = pipeline.fields.len();
    let sources = [ColumnSource::Loaded(loaded), ColumnSource::Loaded(loaded + 1), ColumnSource::Score];
    let shows_score = !has_load && hybrid.aliases[2].is_none();
    let mut yielded =
        vec![("__key", ColumnSource::Key, !has_load), ("__score", ColumnSource::Score, shows_score)];
    yielded.extend(
        hybrid.aliases.into_iter().zip(sources).filter_map(|(alias, source)| Some((alias?, source, true))),
    );
    pipeline.resolve(&yielded)?;
    pipeline.limit_by_default();
    let select = |text| match options.selection(text, schema, pipeline.fields.clone(), pipeline.loads_all)? {
        selection if selection.query.vectors.is_empty() => {
            Ok(HitSelection { page: 0..hybrid.window, ..selection })
        }
        _ => Err(refusal!("Vector expressions are not allowed in SEARCH and FILTER of FT.HYBRID")),
    };
    let (mut by_text, mut by_vector) = (select(text)?, select(hybrid.filter)?);
    (by_text.scorer, by_text.order.by) = (Some(options.scorer), RankBy::Score);
    by_text.query.has_unscored_tags = true;
    hybrid.add_vector(&mut by_vector, (field, parameter), schema, options)?;
    Ok((hybrid.fusion, vec![by_text, by_vector]))
}

impl Fusion {
    /// Fuses the hits of the text and of the vector, best first. The text score and the similarity follow the loaded values of each.
    pub(super) fn fuse(self, rankings: Vec<Hits>, by_vector: &HitSelection) -> Vec<Hit> {
        let (metric, loaded) = (by_vector.query.vectors[0].options.format.metric, by_vector.fields.len());
        let mut fused = BTreeMap::new();
        for (side, ranking) in rankings.into_iter().enumerate() {
            for (rank, mut hit) in ranking.page.into_iter().enumerate() {
                let similarity = |distance| {
                    if metric == Metric::L2 { 1.0 / (1.0 + distance) } else { 1.0 - distance / 2.0 }
                };
                let score = hit.distance(0).number().map_or(std::mem::take(&mut hit.score), similarity);
                let hit = fused.entry(hit.key.clone()).or_insert(hit);
                hit.values.resize(loaded + 2, Datum::Missing);
                hit.values[loaded + side] = Datum::Number(score);
                hit.score += match self {
                    Fusion::Ranks(constant) => 1.0 / (constant + 1.0 + rank as f64),
                    Fusion::Linear(weights) => weights[side] * score,
                };
            }
        }
        let mut hits: Vec<Hit> = fused.into_values().collect();
        hits.sort_by(|a, b| b.score.total_cmp(&a.score));
        hits
    }
}
