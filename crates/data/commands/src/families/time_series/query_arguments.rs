//! The arguments of queries by labels.

use super::arguments::{CallWords, after, is, position, wrong_arity};
use super::range_arguments::{parse_ends, parse_range, refuse_unsupported};
use crate::budget::{CallBudget, READ_NS};
use crate::error::CommandError;
use redoubt_store::time_series::{Aggregator, LabelFilter, SeriesQuery};

/// The options that end the names of SELECTED_LABELS.
const AFTER_NAMES: [&str; 7] =
    ["WITHLABELS", "AGGREGATION", "GROUPBY", "REDUCE", "FILTER_BY_VALUE", "FILTER_BY_TS", "COUNT"];

/// The command of a query by labels.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LabelQueryKind {
    Keys,
    Newest,
    Range,
    ReversedRange,
}

impl LabelQueryKind {
    pub(super) const ALL: [LabelQueryKind; 4] = [Self::Keys, Self::Newest, Self::Range, Self::ReversedRange];

    pub(super) fn command(self) -> &'static str {
        ["ts.queryindex", "ts.mget", "ts.mrange", "ts.mrevrange"][self as usize]
    }
}

/// The labels that a reply has for each series.
#[derive(Clone, Copy)]
pub(super) enum ShownLabels<'a> {
    All,
    /// Those with these names, which may be none.
    Selected(CallWords<'a>),
}

/// A parsed query by labels.
pub(super) struct LabelQuery<'a> {
    pub(super) kind: LabelQueryKind,
    pub(super) filters: Vec<LabelFilter<'a>>,
    pub(super) shown: ShownLabels<'a>,
    pub(super) is_latest: bool,
    pub(super) range: Option<SeriesQuery>,
    /// The label and the reducer of GROUPBY.
    pub(super) group: Option<(&'a [u8], Aggregator)>,
}

fn parse_filters<'a>(
    words: CallWords<'a>,
    budget: &CallBudget,
) -> Result<Vec<LabelFilter<'a>>, CommandError> {
    let bytes: usize = words.iter().map(|word| word.len()).sum();
    budget.spend(bytes, READ_NS)?;
    // A value of a list takes two bytes at least, and then a slice, a pair of slices and a hash.
    budget.take(bytes.saturating_mul(32))?;
    let filters: Option<Vec<_>> = words.iter().map(|word| LabelFilter::parse(word)).collect();
    let filters = filters.ok_or(tsdb!("failed parsing labels"))?;
    match filters.iter().any(|filter| filter.required_labels().is_some()) {
        true => Ok(filters),
        false => Err(tsdb!("please provide at least one matcher")),
    }
}

fn parse_shown(options: CallWords<'_>) -> Result<ShownLabels<'_>, CommandError> {
    match (position(options, "WITHLABELS"), after(options, "SELECTED_LABELS")) {
        (Some(_), Some(_)) => Err(tsdb!("cannot accept WITHLABELS and SELECT_LABELS together")),
        (Some(_), None) => Ok(ShownLabels::All),
        (None, None) => Ok(ShownLabels::Selected(&[])),
        (None, Some(rest)) => {
            match rest.split(|word| AFTER_NAMES.iter().any(|option| is(word, option))).next() {
                Some(names @ [_, ..]) => Ok(ShownLabels::Selected(names)),
                _ => Err(tsdb!("SELECT_LABELS should have at least 1 parameter")),
            }
        }
    }
}

fn parse_group<'a>(
    command: &'static str,
    words: CallWords<'a>,
    range: &SeriesQuery,
) -> Result<(&'a [u8], Aggregator), CommandError> {
    let [_, label, reduce, reducer] = words else { return Err(wrong_arity(command)) };
    if !is(reduce, "REDUCE") {
        return Err(wrong_arity(command));
    }
    let reducer = Aggregator::parse(reducer)
        .filter(|reducer| reducer.is_reducer())
        .ok_or(tsdb!("Invalid reducer type"))?;
    if range.aggregation.as_ref().is_some_and(|aggregation| aggregation.aggregators.len() > 1) {
        return Err(tsdb!("GROUPBY is not allowed when multiple aggregators are specified"));
    }
    Ok((label, reducer))
}

impl<'a> LabelQuery<'a> {
    /// Parses the words behind the name of the command.
    pub(super) fn parse(
        kind: LabelQueryKind,
        words: CallWords<'a>,
        budget: &CallBudget,
    ) -> Result<LabelQuery<'a>, CommandError> {
        let (command, filter) = (kind.command(), position(words, "FILTER"));
        let (mut range, mut group): (_, CallWords<'a>) = (None, &[]);
        let (options, filters) = match kind {
            LabelQueryKind::Keys => (&words[..0], words),
            LabelQueryKind::Newest => {
                filter.map(|at| (&words[..at], &words[at + 1..])).ok_or(wrong_arity(command))?
            }
            LabelQueryKind::Range | LabelQueryKind::ReversedRange => {
                let [from, to, ..] = words else { return Err(wrong_arity(command)) };
                parse_ends(from, to)?;
                let options = &words[..filter.unwrap_or(words.len())];
                range = Some(parse_range(command, options, kind == LabelQueryKind::ReversedRange)?);
                let rest = filter.map(|at| &words[at + 1..]).ok_or(tsdb!("missing FILTER argument"))?;
                if position(options, "GROUPBY").is_some() {
                    return Err(tsdb!("GROUPBY should always come after filter"));
                }
                refuse_unsupported(rest)?;
                let filters;
                (filters, group) = rest.split_at(position(rest, "GROUPBY").unwrap_or(rest.len()));
                if filters.is_empty() {
                    return Err(tsdb!("missing labels for filter argument"));
                }
                (options, filters)
            }
        };
        let (shown, filters) = (parse_shown(options)?, parse_filters(filters, budget)?);
        let group = range
            .as_ref()
            .filter(|_| !group.is_empty())
            .map(|range| parse_group(command, group, range))
            .transpose()?;
        Ok(LabelQuery {
            kind,
            filters,
            shown,
            is_latest: position(options, "LATEST").is_some(),
            range,
            group,
        })
    }

    pub(super) fn needs_labels(&self) -> bool {
        self.group.is_some() || !matches!(self.shown, ShownLabels::Selected([]))
    }
}
