//! Random calls on a series beside a plain map of its samples.

use crate::*;
use redoubt_budget::{CallBudget, Exceeded};
use std::collections::BTreeMap;

fn series(chunk_size: u32, encoding: ChunkEncoding) -> TimeSeries {
    TimeSeries::new(
        SeriesOptions { chunk_size, encoding, ..SeriesOptions::default() },
        SeriesLabels::default(),
    )
}

fn everything() -> SeriesQuery {
    SeriesQuery { to: TIME_MAX, ..SeriesQuery::default() }
}

fn buckets(aggregators: &[Aggregator], duration: u64, reports_empty: bool) -> Option<Aggregation> {
    let grid = BucketGrid { duration, align: 0 };
    Some(Aggregation { aggregators: aggregators.to_vec(), grid, time: BucketTime::Start, reports_empty })
}

fn rows(series: &TimeSeries, query: &SeriesQuery) -> Vec<(u64, Vec<f64>)> {
    let rows = query.run(&query.detach(&series.visible()), &CallBudget::unlimited()).unwrap();
    rows.iter().map(|(time, values)| (time, values.to_vec())).collect()
}

fn assert_close(left: &[(u64, Vec<f64>)], right: &[(u64, Vec<f64>)], context: &dyn std::fmt::Debug) {
    let is_close = |(a, b): (&f64, &f64)| (a.is_nan() && b.is_nan()) || (a - b).abs() < 1e-6;
    let is_same = left.len() == right.len()
        && left.iter().zip(right).all(|(a, b)| a.0 == b.0 && a.1.iter().zip(&b.1).all(is_close));
    assert!(is_same, "{context:?}\n{left:?}\n{right:?}");
}

fn store(series: &mut TimeSeries, time: u64, value: f64) -> Vec<(Box<[u8]>, DestinationChange)> {
    match series.add(TimeSample { time, value }, DuplicatePolicy::Last, false).unwrap() {
        AddOutcome::Stored(changes) => changes,
        AddOutcome::Ignored(_) => unreachable!("nothing is ignored"),
    }
}

fn small_value(rng: &mut fastrand::Rng) -> f64 {
    if rng.u8(..4) == 0 { f64::NAN } else { f64::from(rng.i8(..)) }
}

fn all_aggregators() -> Vec<Aggregator> {
    (1..).map_while(Aggregator::with_number).collect()
}

#[test]
fn every_bit_of_a_sample_survives_inserts_and_deletions() {
    for seed in redoubt_effort::seeds(60) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let encoding = if seed % 3 == 0 { ChunkEncoding::Uncompressed } else { ChunkEncoding::Compressed };
        let (mut series, mut model) = (series(48 + 8 * rng.u32(..20), encoding), BTreeMap::new());
        for _ in 0..400 {
            let time = rng.u64(..=TIME_MAX) >> rng.u32(..64);
            if rng.u8(..30) == 0 {
                let (before, times) = (model.len(), time..=time.saturating_mul(4).min(TIME_MAX));
                model.retain(|time, _| !times.contains(time));
                assert_eq!(series.remove(times).0, before - model.len());
            } else {
                let bits = rng.u64(..) >> rng.u32(..64) << rng.u32(..64);
                store(&mut series, time, f64::from_bits(bits));
                model.insert(time, bits);
            }
        }
        let found =
            rows(&series, &everything()).into_iter().map(|(time, values)| (time, values[0].to_bits()));
        assert_eq!(found.collect::<Vec<_>>(), Vec::from_iter(model.clone()), "seed {seed}");
        assert_eq!(series.count_and_first().0, model.len());
    }
}

#[test]
fn a_reversed_query_has_the_same_buckets() {
    for seed in redoubt_effort::seeds(2000) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut series = series(48, ChunkEncoding::Uncompressed);
        (0..rng.u8(..25)).for_each(|_| drop(store(&mut series, rng.u64(..200), small_value(&mut rng))));
        let aggregation = buckets(&all_aggregators(), rng.u64(1..40), rng.bool());
        let query = SeriesQuery { from: rng.u64(..120), to: rng.u64(60..220), aggregation, ..everything() };
        let mut reversed = rows(&series, &SeriesQuery { is_reversed: true, ..query.clone() });
        let limited = rows(&series, &SeriesQuery { is_reversed: true, count: Some(3), ..query.clone() });
        assert_close(&limited, &reversed[..reversed.len().min(3)], &seed);
        reversed.reverse();
        assert_close(&reversed, &rows(&series, &query), &seed);
    }
}

/// `twa` is left out: as in Redis, a late sample does not change the buckets beside its own.
#[test]
fn a_destination_with_its_open_bucket_is_the_aggregation_of_its_source() {
    for (seed, aggregator) in
        (0..700).zip(all_aggregators().into_iter().filter(|kind| *kind != Aggregator::Twa).cycle())
    {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut source, mut destination) =
            (series(48, ChunkEncoding::Compressed), series(48, ChunkEncoding::Compressed));
        source.add_rule(b"destination", aggregator, BucketGrid { duration: 10, align: 0 });
        // A rule stores the zeros of `countNaN`, which a range reports only beside another value.
        let queried: &[_] = if aggregator == Aggregator::CountNan {
            &[aggregator, Aggregator::CountAll]
        } else {
            &[aggregator]
        };
        for step in 0..60 {
            let time = rng.u64(..20 + 3 * step);
            let changes = match rng.u8(..6) {
                0 => source.remove(time..=time + rng.u64(..40)).1,
                _ => store(&mut source, time, small_value(&mut rng)),
            };
            changes.into_iter().for_each(|(_, change)| destination.apply(change));
            let mut compacted = rows(&destination, &everything());
            compacted.extend(source.rules()[0].latest().map(|sample| (sample.time, vec![sample.value])));
            let query = SeriesQuery { aggregation: buckets(queried, 10, false), ..everything() };
            assert_close(&compacted, &rows(&source, &query), &(seed, step, aggregator));
        }
    }
}

#[test]
fn a_detached_view_does_not_see_later_writes() {
    let mut series = series(4096, ChunkEncoding::Compressed);
    (0..10).for_each(|time| drop(store(&mut series, time, 1.0)));
    let view = everything().detach(&series.visible());
    store(&mut series, 10, 1.0);
    series.remove(0..=4);
    assert_eq!(everything().run(&view, &CallBudget::unlimited()).unwrap().count(), 10);
}

#[test]
fn a_gap_of_too_many_empty_buckets_is_refused_unless_count_limits_it() {
    let mut series = series(4096, ChunkEncoding::Compressed);
    [0, TIME_MAX].into_iter().for_each(|time| drop(store(&mut series, time, 1.0)));
    let query = SeriesQuery { aggregation: buckets(&[Aggregator::Sum], 1, true), ..everything() };
    let run = |query: &SeriesQuery| {
        query.run(&series.visible(), &CallBudget::new(true, 1 << 40, None)).map(|rows| rows.count())
    };
    assert_eq!(run(&query), Err(Exceeded::Memory));
    assert_eq!(run(&SeriesQuery { count: Some(5), ..query }), Ok(5));
}

#[test]
fn the_compaction_policy_names_its_destinations() {
    let rules = DefaultRule::parse_all("max:1M:1h;std.p:10s:0m:2s").unwrap();
    let names: Vec<_> = rules.iter().map(|rule| (rule.destination(b"k").to_vec(), rule.retention)).collect();
    assert_eq!(names, [(b"k_MAX_60000".to_vec(), 3_600_000), (b"k_STD.P_10000_2000".to_vec(), 0)]);
    for invalid in ["max:1M", "most:1M:1h", "max:0s:1h", "max:5:1h", "max:1é:1h", "max:99999999999999999d:1h"]
    {
        assert!(DefaultRule::parse_all(invalid).unwrap_err().contains(invalid));
    }
}
