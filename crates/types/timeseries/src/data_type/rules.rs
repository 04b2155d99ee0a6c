//! Compaction rules in files, each with the state of its open bucket.

use super::{read_millis, since, text, write_fields};
use crate::aggregator::{Accumulator, Aggregator, BucketGrid, LineArea};
use crate::chunk::{TIME_MAX, TimeSample};
use crate::rule::CompactionRule;
use redoubt_datatype::rdb::Field::{Double, Number};
use redoubt_datatype::rdb::{RdbRead, RdbResult, RdbWrite};

/// The start of the open bucket of a rule that has none.
const NO_BUCKET: u64 = u64::MAX;

pub(super) fn write(rule: &CompactionRule, out: &mut impl RdbWrite) -> RdbResult<()> {
    let (start, end) = rule.open.map_or((NO_BUCKET, 0), |(bucket, _)| (bucket.start, bucket.end));
    out.field(&text(&rule.destination))?;
    write_fields(out, [rule.grid.duration, rule.grid.align, rule.aggregator as u64, start].map(Number))?;
    match rule.open.map_or(Accumulator::new(rule.aggregator, 0, None), |(_, state)| state) {
        Accumulator::Extremes { greatest, least } => write_fields(out, [Double(greatest), Double(least)]),
        Accumulator::Chosen(value) if rule.aggregator == Aggregator::First => {
            write_fields(out, [Double(value), Number(value.is_nan().into())])
        }
        Accumulator::Total(value) | Accumulator::Chosen(value) => out.field(&Double(value)),
        Accumulator::Mean { sum, count, has_overflowed } => {
            write_fields(out, [Double(sum), Double(count), Number(has_overflowed.into())])
        }
        Accumulator::Moments { sum, squares, count } => {
            write_fields(out, [Double(sum), Double(squares), Number(count)])
        }
        Accumulator::Area(LineArea { sum, previous, from, to, samples }) => {
            let last = previous.unwrap_or_default();
            write_fields(out, [Double(sum), Number(last.time), Double(last.value)])?;
            write_fields(out, [start, end, from, to, previous.is_none().into(), samples, 0].map(Number))
        }
    }
}

pub(super) fn read(input: &mut impl RdbRead, version: u64) -> RdbResult<CompactionRule> {
    let destination = input.text()?.into();
    let duration = read_millis(input)?;
    let grid =
        BucketGrid { duration, align: if version >= since::ALIGNMENT { read_millis(input)? } else { 0 } };
    let Some(aggregator) = Aggregator::with_number(input.number()?).filter(|_| grid.duration > 0) else {
        return input.corrupt("a compaction rule with an unknown aggregator or without a duration");
    };
    let start = input.number()?;
    let is_empty = version >= since::NAN && input.number()? == 0;
    let state = read_state(input, aggregator, start, version)?;
    // Redis ignores these flags too: in their versions an open bucket always has a sample.
    match state {
        Accumulator::Extremes { .. } if version < since::ALIGNMENT => _ = input.text()?,
        Accumulator::Total(_) | Accumulator::Chosen(_)
            if aggregator != Aggregator::First && (since::POLICY..since::FEWER_FLAGS).contains(&version) =>
        {
            _ = input.number()?
        }
        _ => {}
    }
    let state = if is_empty { Accumulator::new(aggregator, start, state.previous()) } else { state };
    Ok(CompactionRule {
        destination,
        aggregator,
        grid,
        open: (start <= TIME_MAX).then(|| (grid.bucket(start), state)),
    })
}

fn read_state(
    input: &mut impl RdbRead,
    aggregator: Aggregator,
    start: u64,
    version: u64,
) -> RdbResult<Accumulator> {
    Ok(match Accumulator::new(aggregator, 0, None) {
        // For `min` and `max` Redis leaves the other bound at the farthest finite number.
        Accumulator::Extremes { .. } => match (input.float()?, input.float()?) {
            (f64::MIN, least) if least > f64::MIN && aggregator == Aggregator::Min => {
                Accumulator::Extremes { greatest: least, least }
            }
            (greatest, f64::MAX) if greatest < f64::MAX && aggregator == Aggregator::Max => {
                Accumulator::Extremes { greatest, least: greatest }
            }
            (greatest, least) => Accumulator::Extremes { greatest, least },
        },
        Accumulator::Total(_) => Accumulator::Total(input.float()?),
        Accumulator::Chosen(none) => {
            let value = input.float()?;
            let has_flag = aggregator == Aggregator::First && version >= since::POLICY;
            Accumulator::Chosen(if has_flag && input.number()? != 0 { none } else { value })
        }
        Accumulator::Mean { .. } => Accumulator::Mean {
            sum: input.float()?,
            count: input.float()?,
            has_overflowed: version >= since::OVERFLOW && input.number()? != 0,
        },
        Accumulator::Moments { .. } => {
            Accumulator::Moments { sum: input.float()?, squares: input.float()?, count: input.number()? }
        }
        Accumulator::Area(_) => {
            let (sum, last) = (input.float()?, TimeSample { time: input.number()?, value: input.float()? });
            let mut numbers = [0; 7];
            numbers.iter_mut().try_for_each(|number| input.number().map(|read| *number = read))?;
            let [_, _, from, to, is_first_bucket, samples, _] = numbers;
            let previous = (is_first_bucket == 0 || samples > 0).then_some(last);
            Accumulator::Area(LineArea {
                sum,
                previous,
                from: if samples == 0 { start } else { from },
                to,
                samples,
            })
        }
    })
}
