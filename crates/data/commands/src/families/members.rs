//! Code shared by the collection commands: scan options, random positions, replies of members.

use crate::args::Args;
use crate::context::Settings;
use crate::error::CommandError;
use crate::number::parse_i64;
use hashbrown::HashSet;
use redoubt_resp::Reply;
use redoubt_store::packed::PackedValue;

/// Writes a member, element, field or value as a byte string.
#[inline]
pub(crate) fn bulk(reply: &mut Reply<'_>, member: PackedValue<'_>) {
    match member {
        PackedValue::Int(value) => reply.bulk_int(value),
        PackedValue::Bytes(bytes) => reply.bulk(bytes),
    }
}

/// Parses the count of SRANDMEMBER or ZRANDMEMBER. It may be negative, but not `i64::MIN`.
pub(crate) fn random_count(args: &Args<'_>, at: usize) -> Result<i64, CommandError> {
    let count = args.int(at)?;
    if count == i64::MIN {
        return Err(CommandError::MAGNITUDE_OUT_OF_RANGE);
    }
    Ok(count)
}

/// Returns the number of elements that such a count draws from a collection of `len`.
pub(crate) fn draws(count: i64, len: usize) -> usize {
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if count < 0 { wanted } else { wanted.min(len) }
}

/// Most elements of a reply to a negative count, where no output limit ends the connection before.
const REPEATS_MAX: u64 = 89_478_485;

/// Limit on the bytes of a reply with random members. With a negative count they repeat, so a client can ask for any number.
pub(crate) struct RepeatLimit {
    /// Position at which the reply has outgrown `client-output-buffer-limit`.
    end: usize,
}

impl RepeatLimit {
    /// Creates the limit for a reply of `count` random elements, from the current end of `reply` on. Fails at once if that
    /// many cannot be sent.
    pub(crate) fn new(
        settings: &Settings,
        count: u64,
        reply: &Reply<'_>,
    ) -> Result<RepeatLimit, CommandError> {
        match settings.reply_bytes_max {
            0 if count > REPEATS_MAX => Err(CommandError::OUT_OF_RANGE),
            0 => Ok(RepeatLimit { end: usize::MAX }),
            bytes => Ok(RepeatLimit { end: reply.position().saturating_add(bytes) }),
        }
    }

    /// True while more elements are of use. Beyond the output limit the connection will be closed, as in Redis.
    pub(crate) fn go_on(&self, reply: &Reply<'_>) -> bool {
        reply.position() <= self.end && !reply.is_over_limit()
    }
}

/// Parses a count of 0 or more. Anything else, a non-number too, fails with "out of range, must be positive".
pub(crate) fn positive_count(word: &[u8]) -> Result<usize, CommandError> {
    parse_i64(word).and_then(|count| usize::try_from(count).ok()).ok_or(CommandError::NotPositive)
}

/// Up to `count` different positions below `len`, every subset equally likely, in no particular order.
pub(crate) fn sample(rng: &mut fastrand::Rng, len: usize, count: usize) -> Vec<usize> {
    if count >= len {
        return (0..len).collect();
    }
    // Robert Floyd's sampling: one draw per position, no retries.
    let mut taken: HashSet<usize, foldhash::fast::RandomState> =
        HashSet::with_capacity_and_hasher(count, Default::default());
    let mut positions = Vec::with_capacity(count);
    for top in len - count..len {
        let drawn = rng.usize(..=top);
        let position = if taken.insert(drawn) { drawn } else { top };
        taken.insert(position);
        positions.push(position);
    }
    positions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_distinct_and_cover_all_positions() {
        let mut rng = fastrand::Rng::with_seed(3);
        let mut drawn = [0u32; 10];
        for _ in 0..3000 {
            let mut positions = sample(&mut rng, 10, 3);
            positions.iter().for_each(|&position| drawn[position] += 1);
            positions.sort_unstable();
            positions.dedup();
            assert_eq!(positions.len(), 3);
        }
        assert!(drawn.iter().all(|&times| (750..1050).contains(&times)), "{drawn:?}");
        assert_eq!(sample(&mut rng, 4, 9), [0, 1, 2, 3]);
    }
}
