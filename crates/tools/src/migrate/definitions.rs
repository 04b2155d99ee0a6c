//! Gives the target of a copy what the source holds besides keys. That is read again in each of the last rounds, since no key stands for it.

use super::nodes::primaries;
use super::plan::CheckedMigration;
use crate::holdings::ServerHoldings;

/// The definitions that have been copied.
#[derive(Default)]
pub(super) struct CopiedDefinitions {
    copied: ServerHoldings,
    /// Definitions that the target has refused.
    pub(super) refused: usize,
}

impl CopiedDefinitions {
    /// Gives each primary of the target what is new or has changed, and removes what is gone.
    pub(super) fn update(&mut self, plan: &CheckedMigration<'_>) -> Result<(), String> {
        let ((mut from, mut to), skips_unknown) = (plan.servers(), plan.options().skips_unknown);
        let (mut now, mut targets) = (ServerHoldings::read(&mut from, skips_unknown)?, primaries(&mut to)?);
        now.check_target(&mut targets[0], skips_unknown)?;
        let (removals, needed) = self.copied.changes_to(&now);
        for primary in &mut targets {
            // A shard may have lost them together with another, and the target may have refused an index.
            removals.iter().try_for_each(|call| primary.call_if_present(call).map(drop))?;
        }
        needed.name_existing(&mut to)?;
        for primary in &mut targets {
            self.refused += needed.give_to(primary)?;
        }
        self.copied = now;
        Ok(())
    }
}
