//! `--skip-unavailable-faults`, for the commands that have no other flags of a run.

use ticketcd_testbed::testbed::{Capabilities, Capability};

use super::Failure;

#[derive(Clone, Copy, clap::Args)]
pub(super) struct SkipFlag {
    /// Skip the faults and checks that are not available, such as those that need FUSE. Without this flag, such a test is rejected
    #[arg(long)]
    pub skip_unavailable_faults: bool,
}

impl SkipFlag {
    /// Refuses a test of which a part cannot run, unless the user has allowed that. `problem` says which part, and why.
    pub(super) fn allow(self, problem: &str) -> Result<(), Failure> {
        if self.skip_unavailable_faults {
            return Ok(());
        }
        Err(Failure::Usage(format!("{problem}. To run the rest of the test, pass --skip-unavailable-faults")))
    }

    /// The same for a testbed on which an etcd that never syncs would pass.
    pub(super) fn require_disks(self, testbed: &Capabilities) -> Result<(), Failure> {
        let Err(missing) = testbed.require(&[Capability::StorageFaults]) else { return Ok(()) };
        self.allow(&format!("disk faults, power loss and the WAL cannot be tested, because {missing}"))
    }
}
