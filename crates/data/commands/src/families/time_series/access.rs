//! Access to a series, and to the series at the other end of its rules.

use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::linked_keys::KeyName;
use redoubt_store::time_series::{DestinationChange, TimeSample, TimeSeries};
use redoubt_store::{Class, Extension, ExtensionRef, Key, Txn, ValueMut, ValueRef};

pub(super) const NO_KEY: CommandError = tsdb!("the key does not exist");
const WRONG_TYPE: CommandError =
    CommandError::text("ERR WRONGTYPE Operation against a key holding the wrong kind of value");

/// Returns the series that a look-up has found.
#[inline]
pub(super) fn series_of(value: Option<ValueRef<'_>>) -> Result<&TimeSeries, CommandError> {
    match value {
        Some(ValueRef::Extension(ExtensionRef::TimeSeries(series))) => Ok(series),
        Some(_) => Err(WRONG_TYPE),
        None => Err(NO_KEY),
    }
}

/// Returns the series at a key for changing it.
#[inline]
pub(super) fn series_mut<'t>(
    txn: &'t mut Txn<'_>,
    key: &Key<'_>,
) -> Result<&'t mut TimeSeries, CommandError> {
    match txn.get_mut(key) {
        Some(ValueMut::Extension(Extension::TimeSeries(series))) => Ok(series),
        Some(_) => Err(WRONG_TYPE),
        None => Err(NO_KEY),
    }
}

/// Locks the keys that a series names, and returns their number.
pub(super) fn lock_links(ctx: &mut Context<'_>, key: &Key<'_>) -> Result<usize, CommandError> {
    let names = ctx.links_of(key);
    ctx.lock_linked(&names).map(|()| names.len())
}

/// Locks the source that a series names, if it names one.
pub(super) fn lock_source(ctx: &mut Context<'_>, key: &Key<'_>) -> HandlerResult {
    match series_of(ctx.txn.view(key))?.source() {
        Some(_) => lock_links(ctx, key).map(drop),
        None => Ok(()),
    }
}

/// Returns the open bucket of the rule that writes to a series. Its source is locked.
pub(super) fn open_bucket(ctx: &Context<'_>, key: &Key<'_>, series: &TimeSeries) -> Option<TimeSample> {
    let source = series.source().filter(|source| ctx.may_link(key, source))?;
    series.rule_in(series_of(ctx.txn.view(&ctx.key(source))).ok()?)?.latest()
}

/// The keys that a series names, and those of them whose rule still holds.
pub(super) struct CheckedLinks {
    named: Vec<KeyName>,
    /// Sorted.
    live: Vec<KeyName>,
    has_source: bool,
}

impl CheckedLinks {
    /// Checks the links of a series, whose keys `lock_links` has locked.
    pub(super) fn of(ctx: &mut Context<'_>, key: &Key<'_>) -> Result<CheckedLinks, CommandError> {
        let named = ctx.links_of(key);
        // A key that has expired is removed here, so that the replicas lack it too when they run this call.
        let mut live: Vec<KeyName> =
            named.iter().filter(|name| ctx.txn.contains(&ctx.key(name))).cloned().collect();
        let series = series_of(ctx.txn.view(key))?;
        live.retain(|name| {
            series_of(ctx.txn.view(&ctx.key(name))).is_ok_and(|other| series.is_linked_with(other))
        });
        live.sort_unstable();
        let has_source = series.source().is_some_and(|source| live.iter().any(|name| **name == *source));
        Ok(CheckedLinks { named, live, has_source })
    }

    pub(super) fn is_live(&self, name: &[u8]) -> bool {
        self.live.binary_search_by(|live| (**live).cmp(name)).is_ok()
    }

    pub(super) fn has_source(&self) -> bool {
        self.has_source
    }

    pub(super) fn has_destination(&self) -> bool {
        self.live.len() > usize::from(self.has_source)
    }

    /// Completes a change of the series: makes the changes to its destinations, and forgets the rules that have ended. Returns the keys
    /// for `Context::log_linked`.
    pub(super) fn complete(
        self,
        ctx: &mut Context<'_>,
        key: &Key<'_>,
        changes: Vec<(KeyName, DestinationChange)>,
    ) -> Result<Vec<KeyName>, CommandError> {
        for (name, change) in changes.into_iter().filter(|(name, _)| self.is_live(name)) {
            let (destination, has_closed) = (ctx.key(&name), matches!(change, DestinationChange::Closed(_)));
            series_mut(&mut ctx.txn, &destination)?.apply(change);
            match has_closed {
                true => ctx.txn.changed(&destination, Class::Module, "ts.add:dest"),
                false => ctx.txn.modified(&destination),
            }
        }
        ctx.keep_links(key, self.live);
        Ok(self.named)
    }
}
