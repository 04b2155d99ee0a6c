//! The text of FT.EXPLAIN.

use super::pattern::TermPattern;
use super::tree::{Clause, Proximity, SearchQuery, TermGroup, VectorClause};
use crate::geo::UNITS;
use crate::schema::Schema;
use crate::text::TermKind;
use crate::words::{lossy, name_of};
use redoubt_budget::{CallBudget, Exceeded};

/// Returns the children, indented, between braces behind a head.
fn block(head: &str, children: impl IntoIterator<Item = String>) -> String {
    let body: String =
        children.into_iter().map(|child| format!("  {}\n", child.replace('\n', "\n  "))).collect();
    format!("{head}{{\n{body}}}")
}

impl SearchQuery {
    pub(crate) fn explain(&self, schema: &Schema, budget: &CallBudget) -> Result<String, Exceeded> {
        let root = self.describe(&self.root, schema, budget)?;
        let Some((count, vector)) = self.nearest.zip(self.vectors.last()) else { return Ok(root + "\n") };
        let head = if matches!(self.root, Clause::Everything) {
            "VECTOR".into()
        } else {
            block("VECTOR ", [root]) + " =>"
        };
        Ok(format!("{head} {{K={count} nearest vectors to {}}}\n", describe_vector(vector, schema)))
    }

    fn describe(&self, clause: &Clause, schema: &Schema, budget: &CallBudget) -> Result<String, Exceeded> {
        let inner = |clause| self.describe(clause, schema, budget);
        let all = |clauses: &[Clause]| {
            clauses.iter().map(|clause| self.describe(clause, schema, budget)).collect::<Result<Vec<_>, _>>()
        };
        let text = match clause {
            Clause::Nothing => "<empty>".into(),
            Clause::Everything => "<WILDCARD>".into(),
            Clause::Keys(keys) => format!("IDS {{{}}}", lossy(&keys.join(&b','))),
            Clause::Terms(group) => describe_terms(&self.groups[*group], schema, budget)?,
            Clause::Range { field, range, is_open } => {
                let (start, left) =
                    if is_open[0] { (range.start().next_down(), "<") } else { (*range.start(), "<=") };
                let (end, right) =
                    if is_open[1] { (range.end().next_up() + 0.0, "<") } else { (*range.end(), "<=") };
                format!("NUMERIC {{{start:.6} {left} @{} {right} {end:.6}}}", schema.fields[*field].name)
            }
            Clause::Circle { field, center, radius, unit } => {
                let (name, unit) = (&schema.fields[*field].name, name_of(UNITS, unit));
                format!(
                    "GEO {name}:{{{:.6},{:.6} --> {radius:.6} {unit}}}",
                    center.longitude, center.latitude
                )
            }
            Clause::Within { vector, radius } => {
                let vector = describe_vector(&self.vectors[*vector], schema);
                format!("VECTOR {{Vectors that are within {radius} distance radius from {vector}}}")
            }
            Clause::And(clauses, Proximity::PHRASE) => block("EXACT ", all(clauses)?),
            Clause::And(clauses, Proximity { slop, in_order }) => {
                let text = block("INTERSECT ", all(clauses)?);
                match slop {
                    Some(slop) => format!("{text} => {{ $slop: {slop}; $inorder: {in_order}; }}"),
                    None if *in_order => format!("{text} => {{ $inorder: true; }}"),
                    None => text,
                }
            }
            Clause::Or(clauses) => block("UNION ", all(clauses)?),
            Clause::Not(clause) => block("NOT", [inner(clause)?]),
            Clause::Optional(clause) => block("OPTIONAL", [inner(clause)?]),
            Clause::Weighted(weight, clause) => format!("{} => {{ $weight: {weight}; }}", inner(clause)?),
        };
        budget.take(text.len())?;
        budget.spend(text.len(), 2)?;
        Ok(text)
    }
}

fn describe_vector(vector: &VectorClause, schema: &Schema) -> String {
    let alias =
        vector.alias.as_ref().map(|alias| format!(", yields distance as `{alias}`")).unwrap_or_default();
    format!(
        "`${}` in vector index associated with field @{}{alias}",
        vector.parameter, schema.fields[vector.field].name
    )
}

fn describe_terms(group: &TermGroup, schema: &Schema, budget: &CallBudget) -> Result<String, Exceeded> {
    let name = |field: &usize| &*schema.fields[*field].name;
    let fields = match group.fields.as_deref() {
        None => String::new(),
        Some([]) => "@NULL:".into(),
        Some(fields) => format!("@{}:", fields.iter().map(name).collect::<Vec<_>>().join("|")),
    };
    // Each term repeats the names of the fields.
    budget.take(fields.len() * (group.keys.len() + group.patterns.len()))?;
    let keys = group.keys.iter().enumerate().map(|(at, key)| {
        match (group.kind, at, lossy(TermKind::text_of(key))) {
            (_, _, text) if text.is_empty() => "\"\"".into(),
            (TermKind::Word, 1, stem) => format!("+{stem}(expanded)"),
            (TermKind::Word, 2, stem) => format!("{stem}(expanded)"),
            (_, _, text) => text.into(),
        }
    });
    let patterns = group.patterns.iter().map(|pattern| match pattern {
        TermPattern::Prefix(text) => format!("PREFIX{{{}*}}", lossy(text)),
        TermPattern::Suffix(text) => format!("SUFFIX{{*{}}}", lossy(text)),
        TermPattern::Infix(text) => format!("INFIX{{*{}*}}", lossy(text)),
        TermPattern::Wildcard(text) => format!("WILDCARD{{{}}}", lossy(text)),
        TermPattern::Fuzzy(text, _) => format!("FUZZY{{{}}}", lossy(text)),
    });
    let terms = keys.chain(patterns).map(|term| format!("{fields}{term}"));
    Ok(match &group.kind {
        TermKind::Tag(field) => block(&format!("TAG:@{} ", name(field)), terms),
        TermKind::Missing(field) => format!("ISMISSING{{{}}}", name(field)),
        _ if group.keys.len() > 1 => block(&format!("{fields}UNION "), terms),
        _ => terms.collect(),
    })
}
