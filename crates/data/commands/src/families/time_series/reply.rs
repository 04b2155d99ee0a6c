//! Samples and labels in replies.

use redoubt_resp::Reply;
use redoubt_store::time_series::SampleRows;

/// From here on a number whose shortest digits are followed by zeros gets an exponent.
const PLAIN_MAX: f64 = (1u64 << 52) as f64;

/// Writes a value. RESP2 has a simple string with the shortest digits, such as `12.5`, `1000000`, `1E16` or `5E-2`.
fn write_value(reply: &mut Reply<'_>, value: f64) {
    if reply.is_resp3() {
        return reply.double(value);
    }
    if value.abs() < PLAIN_MAX && value == (value as i64) as f64 && value != 0.0 {
        return reply.simple(itoa::Buffer::new().format(value as i64));
    }
    if !value.is_finite() {
        return reply.simple(if value.is_nan() {
            "NaN"
        } else if value > 0.0 {
            "Infinity"
        } else {
            "-Infinity"
        });
    }
    let mut buffer = ryu::Buffer::new();
    let text = buffer.format_finite(value);
    if value == 0.0 || (1.0..PLAIN_MAX).contains(&value.abs()) {
        return reply.simple(text.strip_suffix(".0").unwrap_or(text));
    }
    let (sign, text) = text.split_at(usize::from(value < 0.0));
    let (number, exponent) = text.split_once('e').unwrap_or((text, "0"));
    let digits = number.replace('.', "");
    let significant = digits.trim_start_matches('0');
    let before_point =
        number.find('.').unwrap_or(number.len()) as i32 - (digits.len() - significant.len()) as i32;
    let exponent = exponent.parse().unwrap_or(0) + before_point - 1;
    let (first, rest) = significant.trim_end_matches('0').split_at(1);
    match rest {
        "" => reply.simple(&format!("{sign}{first}E{exponent}")),
        _ if rest.len() as i32 == exponent => reply.simple(&format!("{sign}{first}{rest}")),
        _ => reply.simple(&format!("{sign}{first}.{rest}E{exponent}")),
    }
}

/// Writes a time with its values, or an empty array.
pub(super) fn write_row(reply: &mut Reply<'_>, row: Option<(u64, &[f64])>) {
    let Some((time, values)) = row else { return reply.array(0) };
    reply.array(1 + values.len());
    reply.int(time as i64);
    values.iter().for_each(|value| write_value(reply, *value));
}

pub(super) fn write_rows(reply: &mut Reply<'_>, rows: &SampleRows) {
    reply.array(rows.count());
    for row in rows.iter() {
        if reply.is_over_limit() {
            return;
        }
        write_row(reply, Some(row));
    }
}

/// Begins entries that each have a name: a map in RESP3, and an array of arrays in RESP2.
pub(super) fn begin_entries(reply: &mut Reply<'_>, count: usize) {
    if reply.is_resp3() { reply.map(count) } else { reply.array(count) }
}

/// Begins one such entry, whose `parts` follow.
pub(super) fn begin_entry(reply: &mut Reply<'_>, name: &[u8], parts: usize) {
    if reply.is_resp3() {
        reply.bulk(name);
        reply.array(parts);
    } else {
        reply.array(1 + parts);
        reply.bulk(name);
    }
}

pub(super) fn write_labels<'l>(
    reply: &mut Reply<'_>,
    labels: impl Iterator<Item = (&'l [u8], Option<&'l [u8]>)>,
) {
    let labels = Vec::from_iter(labels);
    begin_entries(reply, labels.len());
    for (name, value) in labels {
        if !reply.is_resp3() {
            reply.array(2);
        }
        reply.bulk(name);
        write_optional(reply, value);
    }
}

pub(super) fn write_optional(reply: &mut Reply<'_>, text: Option<&[u8]>) {
    match text {
        Some(text) => reply.bulk(text),
        None => reply.null(),
    }
}
