//! The conditions of the whole server that admission judges, for each call and for INFO.

use crate::admission::AdmissionVerdict;
use crate::admission::situation::Situation;
use crate::admission::write_check::judge;
use crate::background::eviction;
use crate::core::Core;
use redoubt_commands::CommandError;
use redoubt_config::Values;
use std::sync::atomic::Ordering::Relaxed;

/// The reason why a write does not run.
#[derive(Debug)]
pub struct WriteObstacle {
    /// The name of the condition in `Situation`, in lower case.
    pub cause: String,
    /// The reply; `None` if the write waits.
    pub error: Option<CommandError>,
}

impl Core {
    /// Returns the conditions that hold for the calls of all clients.
    #[inline(always)]
    pub(crate) fn admission_conditions(&self, values: &Values) -> Situation {
        // First: a replica gets its role just before its load ends. In the other order a call could see neither, and write.
        let is_loading = self.loading.is_on();
        let mut now = self.conditions();
        now.add_if(self.refusal.is_on(), Situation::DISK_REFUSES);
        now.add_if(is_loading, Situation::LOADING);
        now.add_if(self.memory.limit.load(Relaxed) != 0 && self.is_full(values), Situation::FULL);
        now
    }

    /// True if memory use exceeds `maxmemory`, nothing is left to evict, and commands are refused for that.
    fn is_full(&self, values: &Values) -> bool {
        self.memory.is_exhausted() && eviction::is_allowed(self, values)
    }

    /// Returns the reason why this server would not run a SET now.
    pub fn write_obstacle(&self, values: &Values) -> Option<WriteObstacle> {
        let (cause, verdict) = judge(self.admission_conditions(values))?;
        let error = match verdict {
            AdmissionVerdict::Refuse(error) => Some(error.clone()),
            AdmissionVerdict::RefuseForDisk => Some(self.refusal.error()?),
            AdmissionVerdict::AwaitHandover
            | AdmissionVerdict::AwaitPause
            | AdmissionVerdict::AwaitImport => None,
            AdmissionVerdict::Run | AdmissionVerdict::RefuseSubscriber => return None,
        };
        Some(WriteObstacle { cause, error })
    }
}
