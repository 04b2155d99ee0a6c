//! GROUPBY and its reducers.

use crate::datum::Datum;
use crate::error::{Result, refusal, unsupported};
use crate::meter::ResultMeter;
use crate::words::{ArgumentReader, lossy};
use std::collections::{BTreeMap, BTreeSet};

/// Bytes that a group takes beside its values and rows.
const GROUP_BYTES: usize = 160;
/// Most values of RANDOM_SAMPLE, as in Redis.
const SAMPLE_MAX: usize = 1000;

/// A REDUCE function of GROUPBY, which computes one value from all rows of a group. Each number is that of a column.
#[derive(Debug)]
pub(super) enum Reducer {
    Count,
    CountDistinct(usize),
    ToList(usize),
    /// The sum by the number of all rows, also of those without a value, as in Redis.
    Average(usize),
    /// A function of the numbers in a column, of which there is at least one.
    Numbers(usize, fn(&[f64]) -> f64),
    /// The value of the first row, by another column and a direction if they are given.
    FirstValue(usize, Option<(usize, bool)>),
    /// The least number that this share of all numbers does not exceed.
    Quantile(usize, f64),
    /// So many values at equal intervals. Chance would give each replica another answer.
    Sample(usize, usize),
}

fn quantile(mut numbers: Vec<f64>, share: f64) -> f64 {
    let rank = ((share * numbers.len() as f64).ceil() as usize).saturating_sub(1);
    if numbers.is_empty() { 0.0 } else { *numbers.select_nth_unstable_by(rank, f64::total_cmp).1 }
}

fn deviation(numbers: &[f64]) -> f64 {
    let mean = numbers.iter().sum::<f64>() / numbers.len() as f64;
    (numbers.iter().map(|number| (number - mean).powi(2)).sum::<f64>() / (numbers.len() - 1).max(1) as f64)
        .sqrt()
}

impl Reducer {
    /// Parses the arguments behind REDUCE, and returns the reducer with the name of its column.
    pub(super) fn read(
        reader: &mut ArgumentReader<'_>,
        mut column: impl FnMut(&str) -> Result<usize>,
    ) -> Result<(Reducer, String)> {
        let name = &*reader.text("REDUCE")?.to_ascii_uppercase();
        let mut arguments = reader.counted(name)?;
        let generated =
            format!("__generated_alias{name}{}", lossy(&arguments.0.join(&b',')).replace('@', ""))
                .to_lowercase();
        let mut next = || column(arguments.property(name)?);
        let mut reducer = match name {
            "COUNT" => Reducer::Count,
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Reducer::CountDistinct(next()?),
            "TOLIST" => Reducer::ToList(next()?),
            "SUM" => Reducer::Numbers(next()?, |numbers| numbers.iter().sum()),
            "MIN" => {
                Reducer::Numbers(next()?, |numbers| numbers.iter().copied().fold(f64::INFINITY, f64::min))
            }
            "MAX" => {
                Reducer::Numbers(next()?, |numbers| numbers.iter().copied().fold(f64::NEG_INFINITY, f64::max))
            }
            "AVG" => Reducer::Average(next()?),
            "STDDEV" => Reducer::Numbers(next()?, deviation),
            "FIRST_VALUE" => Reducer::FirstValue(next()?, None),
            "QUANTILE" => {
                let (column, share) = (next()?, arguments.number(name)?);
                if !(0.0..=1.0).contains(&share) {
                    return Err(refusal!("Percentage must be between 0.0 and 1.0"));
                }
                // The result is exact, whatever resolution is asked for.
                if !arguments.is_empty() {
                    arguments.number::<u32>("<resolution>")?;
                }
                Reducer::Quantile(column, share)
            }
            "RANDOM_SAMPLE" => match (next()?, arguments.number("<sample size>")?) {
                (column, size @ ..=SAMPLE_MAX) => Reducer::Sample(column, size),
                _ => return Err(refusal!("Sample size too large")),
            },
            "HLL" | "HLL_SUM" => return Err(unsupported(name)),
            _ => return Err(refusal!("No such reducer: {name}")),
        };
        if let Reducer::FirstValue(_, order) = &mut reducer
            && arguments.accept("BY")
        {
            *order = Some((column(arguments.property("BY")?)?, arguments.descends()));
        }
        if let Some(more) = arguments.keyword() {
            return Err(refusal!("Unknown argument `{more}` for {name}"));
        }
        Ok((reducer, reader.alias()?.map_or(generated, str::to_owned)))
    }

    /// Returns the value for a group. It is incomplete if the meter has failed, which it then does again.
    fn reduce(&self, rows: &[&[Datum]], meter: &ResultMeter<'_>) -> Datum {
        let values = |column: usize| {
            let all = rows.iter().map(move |row| &row[column]).filter(|value| value.exists());
            all.take_while(|value| meter.pass(4 * value.size()).is_ok())
        };
        match *self {
            Reducer::Count => Datum::Number(rows.len() as f64),
            Reducer::CountDistinct(column) => {
                Datum::Number(values(column).collect::<BTreeSet<_>>().len() as f64)
            }
            Reducer::Average(column) => {
                Datum::Number(values(column).filter_map(Datum::number).sum::<f64>() / rows.len() as f64)
            }
            Reducer::ToList(column) => {
                let distinct: BTreeSet<Datum> = values(column)
                    .flat_map(|value| (0..value.element_count()).map(|at| value.element(at)))
                    .collect();
                Datum::List(distinct.iter().filter_map(|value| Some(value.text()?.into())).collect())
            }
            Reducer::Numbers(column, compute) => {
                let numbers: Vec<f64> = values(column).filter_map(Datum::number).collect();
                Datum::Number(if numbers.is_empty() { 0.0 } else { compute(&numbers) })
            }
            Reducer::Quantile(column, share) => {
                Datum::Number(quantile(values(column).filter_map(Datum::number).collect(), share))
            }
            Reducer::Sample(column, size) => {
                let all: Vec<&Datum> = values(column).collect();
                let size = size.min(all.len());
                Datum::List(
                    (0..size).filter_map(|at| Some(all[at * all.len() / size].text()?.into())).collect(),
                )
            }
            Reducer::FirstValue(column, order) => {
                let first = order.map_or(rows.first(), |(by, descends)| {
                    rows.iter()
                        .take_while(|row| meter.pass(row[by].size()).is_ok())
                        .min_by(|a, b| a[by].sort_order(&b[by], descends))
                });
                first.map(|row| row[column].clone()).filter(Datum::exists).unwrap_or(Datum::Null)
            }
        }
    }
}

/// Returns a row for each group: the values of `keys`, then those of the reducers. A row with a list is in the group of each element.
pub(super) fn group<'r>(
    rows: impl Iterator<Item = &'r [Datum]>,
    keys: &[usize],
    reducers: &[Reducer],
    meter: &ResultMeter<'_>,
) -> Result<Vec<Vec<Datum>>> {
    let mut groups: BTreeMap<Vec<Datum>, Vec<&[Datum]>> = BTreeMap::new();
    for row in rows.filter(|row| keys.iter().all(|key| row[*key].element_count() > 0)) {
        // The element of each list that the next group has, counted up like the digits of a number.
        let mut chosen = vec![0; keys.len()];
        loop {
            let name = keys.iter().zip(&chosen).map(|(key, at)| meter.count(row[*key].element(*at)));
            let name: Vec<Datum> = name.collect::<Result<_>>()?;
            let bytes = name.iter().map(Datum::size).sum();
            let members = groups.entry(name).or_default();
            match members.is_empty() {
                true => meter.take(GROUP_BYTES)?,
                false => meter.give_back(bytes),
            }
            meter.take(size_of::<&[Datum]>())?;
            members.push(row);
            let Some(digit) = (0..keys.len()).rfind(|at| chosen[*at] + 1 < row[keys[*at]].element_count())
            else {
                break;
            };
            chosen[digit] += 1;
            chosen[digit + 1..].fill(0);
        }
    }
    let reduced = groups.into_iter().map(|(name, rows)| {
        name.into_iter()
            .map(Ok)
            .chain(reducers.iter().map(|reducer| meter.count(reducer.reduce(&rows, meter))))
            .collect()
    });
    reduced.collect()
}
