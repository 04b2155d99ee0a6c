//! Times, values and the options of a series. As in Redis, an option may stand anywhere, also among the labels. Its first
//! occurrence counts, and unknown words are ignored.

use crate::error::CommandError;
use crate::number::{parse_f64, parse_i64};
use redoubt_store::time_series::{
    ChunkEncoding, DuplicatePolicy, SeriesLabels, SeriesOptions, parse_chunk_size,
};

/// Words of a call.
pub(super) type CallWords<'a> = &'a [&'a [u8]];

pub(super) fn is(word: &[u8], token: &str) -> bool {
    word.eq_ignore_ascii_case(token.as_bytes())
}

pub(super) fn position(words: CallWords<'_>, token: &str) -> Option<usize> {
    words.iter().position(|word| is(word, token))
}

/// Returns the words behind the first occurrence of a token.
pub(super) fn after<'a>(words: CallWords<'a>, token: &str) -> Option<CallWords<'a>> {
    position(words, token).map(|at| &words[at + 1..])
}

pub(super) fn int_at(words: CallWords<'_>, at: usize) -> Option<i64> {
    parse_i64(words.get(at)?)
}

/// Parses a time that is not negative.
pub(super) fn parse_millis(word: &[u8]) -> Option<u64> {
    u64::try_from(parse_i64(word)?).ok()
}

pub(super) fn wrong_arity(command: &'static str) -> CommandError {
    CommandError::WrongArity(command.into())
}

/// Parses the time of a sample. `*` is the time of the call.
#[inline]
pub(super) fn parse_time(word: &[u8], now_ms: i64) -> Result<u64, CommandError> {
    let Some(time) = (if word == b"*" { Some(now_ms) } else { parse_i64(word) }) else {
        return Err(tsdb!("invalid timestamp"));
    };
    u64::try_from(time).map_err(|_| tsdb!("invalid timestamp, must be a nonnegative integer"))
}

/// Returns the length of the JSON number with which a word begins.
fn number_length(word: &[u8]) -> Option<usize> {
    let digits_from = |from: usize| {
        let count = word[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then_some(from + count)
    };
    let sign = usize::from(word.first() == Some(&b'-'));
    let mut end = digits_from(sign).filter(|end| word[sign] != b'0' || *end == sign + 1)?;
    if word.get(end) == Some(&b'.') {
        end = digits_from(end + 1)?;
    }
    if matches!(word.get(end), Some(b'e' | b'E')) {
        end = digits_from(end + 1 + usize::from(matches!(word.get(end + 1), Some(b'+' | b'-'))))?;
    }
    Some(end)
}

/// Parses the value of a sample: a finite JSON number, or NaN. Redis ignores what follows the number, so its streams may have more.
#[inline]
pub(super) fn parse_value(word: &[u8], is_replayed: bool) -> Result<f64, CommandError> {
    let number = number_length(word).filter(|length| *length == word.len() || is_replayed);
    match number.and_then(|length| str::from_utf8(&word[..length]).ok()?.parse::<f64>().ok()) {
        Some(value) if value.is_finite() => Ok(value),
        _ if ["nan", "+nan", "-nan"].iter().any(|nan| is(word, nan)) => Ok(f64::NAN),
        _ => Err(tsdb!("invalid value")),
    }
}

/// Parses the policy behind `token`, if the call has that.
pub(super) fn parse_policy(
    words: CallWords<'_>,
    token: &str,
) -> Result<Option<DuplicatePolicy>, CommandError> {
    let Some(rest) = after(words, token) else { return Ok(None) };
    let word = rest.first().ok_or(tsdb!("Couldn't parse DUPLICATE_POLICY"))?;
    DuplicatePolicy::parse(word).map(Some).ok_or(tsdb!("Unknown DUPLICATE_POLICY"))
}

/// Parses LABELS, if the call has that.
pub(super) fn parse_labels(words: CallWords<'_>) -> Result<Option<SeriesLabels>, CommandError> {
    let Some(rest) = after(words, "LABELS") else { return Ok(None) };
    let pairs = rest.as_chunks().0.iter().map(|[name, value]| (*name, *value));
    match pairs.clone().all(|(name, value)| SeriesLabels::is_valid(name, value)) {
        true => Ok(Some(pairs.collect())),
        false => Err(tsdb!("Couldn't parse LABELS")),
    }
}

/// Returns `options` with those that the call names.
pub(super) fn parse_options(
    command: &'static str,
    words: CallWords<'_>,
    mut options: SeriesOptions,
) -> Result<SeriesOptions, CommandError> {
    if let Some(rest) = after(words, "RETENTION") {
        let retention = int_at(rest, 0).ok_or(tsdb!("Couldn't parse RETENTION"))?;
        options.retention =
            retention.try_into().map_err(|_| CommandError::text("TSDB: Couldn't parse RETENTION"))?;
    }
    if let Some(rest) = after(words, "CHUNK_SIZE") {
        options.chunk_size =
            parse_chunk_size(int_at(rest, 0).ok_or(tsdb!("Couldn't parse CHUNK_SIZE"))? as u64)
                .ok_or(tsdb!("CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]"))?;
    }
    if let Some(rest) = after(words, "ENCODING") {
        let word = rest.first().ok_or(wrong_arity(command))?;
        options.encoding = ChunkEncoding::parse(word).ok_or(tsdb!("unknown ENCODING parameter"))?;
    } else if position(words, "UNCOMPRESSED").is_some() {
        options.encoding = ChunkEncoding::Uncompressed;
    }
    options.policy = parse_policy(words, "DUPLICATE_POLICY")?.or(options.policy);
    if let Some(rest) = after(words, "IGNORE") {
        let differences = int_at(rest, 0).zip(rest.get(1).and_then(|word| parse_f64(word)));
        let (time, value) = differences.ok_or(tsdb!("Couldn't parse IGNORE"))?;
        if time < 0 || value < 0.0 {
            return Err(tsdb!("IGNORE arguments cannot be negative"));
        }
        (options.ignore_time, options.ignore_value) = (time as u64, value);
    }
    Ok(options)
}
