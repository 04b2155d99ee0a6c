//! The settings `ts-*`: the options of new series, and the rules that they get.

use crate::aggregator::{Aggregator, BucketGrid};
use crate::chunk::{ChunkEncoding, TIME_MAX};
use crate::options::{DuplicatePolicy, SeriesOptions, parse_chunk_size};

/// A rule of `ts-compaction-policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DefaultRule {
    /// Its aggregator.
    pub aggregator: Aggregator,
    /// Its buckets.
    pub grid: BucketGrid,
    /// The retention of its destination, milliseconds.
    pub retention: u64,
}

/// Parses a time with a unit, such as `10s`.
fn parse_millis(text: &str) -> Option<u64> {
    let (number, unit) =
        text.split_at(text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len()));
    let unit = match unit {
        "m" => 1,
        "s" => 1000,
        "M" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        "" if number == "0" => 0,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(unit).filter(|millis| *millis <= TIME_MAX)
}

impl DefaultRule {
    fn parse(text: &str) -> Option<DefaultRule> {
        let mut parts = text.split(':');
        let aggregator = Aggregator::parse(parts.next()?.as_bytes())?;
        let times: Vec<u64> = parts.map(parse_millis).collect::<Option<_>>()?;
        let (duration, retention, align) = match times[..] {
            [duration, retention] => (duration, retention, 0),
            [duration, retention, align] => (duration, retention, align),
            _ => return None,
        };
        (duration > 0).then_some(DefaultRule { aggregator, grid: BucketGrid { duration, align }, retention })
    }

    /// Parses the setting: rules with `;` between them.
    ///
    /// # Errors
    /// A sentence that names the first invalid rule.
    pub fn parse_all(text: &str) -> Result<Vec<DefaultRule>, String> {
        let rules = text.split(';').map(str::trim).filter(|rule| !rule.is_empty());
        let invalid = |rule| {
            format!("'{rule}' is not aggregator:duration:retention[:align], with the units m, s, M, h or d")
        };
        rules.map(|rule| DefaultRule::parse(rule).ok_or_else(|| invalid(rule))).collect()
    }

    /// Returns the key of the destination for a source.
    pub fn destination(&self, source: &[u8]) -> Box<[u8]> {
        let BucketGrid { duration, align } = self.grid;
        let align = if align == 0 { String::new() } else { format!("_{align}") };
        let suffix = format!("_{}_{duration}{align}", self.aggregator.name().to_ascii_uppercase());
        [source, suffix.as_bytes()].concat().into()
    }
}

/// The settings for time series.
#[derive(Clone, Debug)]
pub struct SeriesSettings {
    /// The options of a new series that its command does not name.
    pub options: SeriesOptions,
    /// The rules of a series that a sample creates.
    pub rules: Vec<DefaultRule>,
    /// The encoding of their destinations.
    pub destination_encoding: ChunkEncoding,
}

impl Default for SeriesSettings {
    fn default() -> SeriesSettings {
        let options = SeriesOptions::default();
        SeriesSettings { options, rules: Vec::new(), destination_encoding: options.encoding }
    }
}

impl SeriesSettings {
    /// Reads the settings, whose rows have checked them. `text` returns the value of one.
    pub fn read(text: &dyn Fn(&str) -> String) -> SeriesSettings {
        let (number, usual) = (|name| text(name).parse::<u64>().unwrap_or(0), SeriesOptions::default());
        SeriesSettings {
            options: SeriesOptions {
                retention: number("ts-retention-policy"),
                chunk_size: parse_chunk_size(number("ts-chunk-size-bytes")).unwrap_or(usual.chunk_size),
                policy: DuplicatePolicy::parse(text("ts-duplicate-policy").as_bytes()).or(usual.policy),
                ignore_time: number("ts-ignore-max-time-diff"),
                ignore_value: text("ts-ignore-max-val-diff").parse().unwrap_or(0.0),
                ..usual
            },
            rules: DefaultRule::parse_all(&text("ts-compaction-policy")).unwrap_or_default(),
            destination_encoding: ChunkEncoding::parse(text("ts-encoding").as_bytes())
                .unwrap_or(usual.encoding),
        }
    }
}
