//! The one way in which a test says when the load of a short run ends.
//!
//! A load that ends by the clock does less work on a busy machine, and none while the machine stalls, so the test's assertions would
//! depend on luck. A short run therefore ends when it has done something, and its time limits only catch hangs.
//!
//! ```ignore
//! ticketcd(&["run", "kv"]).until(Until::Operations(200)).run().expect_code(0);
//! ```

/// Far more than any short run needs, and less than the ten minutes after which nextest kills a test.
const HANG_LIMIT: &str = "3m";

/// What ends the load. Like any time on the command line, this switches off a scenario's own `time_scale`.
#[derive(Clone, Copy, Debug)]
pub enum Until<'text> {
    /// This many operations have ended. The run has no warm-up and no faults, and no request times out unless it hangs.
    Operations(u32),
    /// The cluster has recovered from the last fault, and a closed-loop load has had responses to this many operations. The request
    /// timeout is left to the test, because it decides what a fault does to the load.
    FaultsAreOver { operations: u32 },
    /// Every ticket is sold. The run has no warm-up, which could use up the stock.
    SoldOut,
    /// The test or its program ends the run, for example with a signal.
    Stopped,
    /// This much time has passed. Only a test that is about time may opt out like this, and `because` tells its reader why.
    Elapsed { time: &'text str, because: &'text str },
}

impl Until<'_> {
    /// The values for `--set`. A later `--set` overrides any of them.
    pub fn settings(self) -> Vec<String> {
        let hang_limit = format!("load.duration={HANG_LIMIT}");
        let no_warm_up = "load.warm_up=0s".to_owned();
        match self {
            Self::Operations(total) => {
                vec![hang_limit, no_warm_up, format!("load.total={total}"), "fault=[]".to_owned(), "load.timeout=30s".to_owned()]
            }
            Self::FaultsAreOver { operations } => {
                vec![hang_limit, "load.ends_with_faults=true".to_owned(), format!("load.operations_min={operations}")]
            }
            Self::SoldOut => vec![hang_limit, no_warm_up, "load.ends_sold_out=true".to_owned()],
            Self::Stopped => vec![hang_limit],
            Self::Elapsed { time, because } => {
                assert!(!because.is_empty(), "say why this test needs a load that ends by the clock");
                vec![format!("load.duration={time}")]
            }
        }
    }
}
