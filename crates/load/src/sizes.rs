//! Whether the cluster accepts a workload's requests, and whether the history can hold the responses.

use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_history::quantity::count;

/// What etcd counts towards its limit besides keys and values: the header and compares of a request, and the framing of each write.
const REQUEST_OVERHEAD_BYTES: u64 = 256;
const WRITE_OVERHEAD_BYTES: u64 = 16;

/// A request with this many bytes of keys and values is valid on any cluster, so that a scenario can show how a low limit rejects it.
const ALWAYS_VALID_BYTES: u64 = 1 << 20;

/// The largest response, in bytes. The history cannot store a larger event.
pub(crate) const RESPONSE_BYTES_MAX: u64 = 64 << 20;
/// A list of all keys leaves a margin, because its size is an estimate.
pub(crate) const LIST_BYTES_MAX: u64 = 60 << 20;

/// What the sizes in a workload's settings are checked against.
pub struct SizeScope<'a> {
    /// The dotted path of the settings.
    pub path: &'a str,
    pub clients: u32,
    /// The cluster's `--max-request-bytes`. An existing cluster does not reveal it.
    pub request_bytes_max: Option<u64>,
}

impl SizeScope<'_> {
    /// Checks a request with this many writes, each with `write_bytes` of key and value. A problem is reported at the setting `key`.
    pub fn check_request(&self, key: &str, writes: u32, write_bytes: u32) -> Checked {
        let bytes = u64::from(writes) * u64::from(write_bytes);
        let needed = bytes + u64::from(writes) * WRITE_OVERHEAD_BYTES + REQUEST_OVERHEAD_BYTES;
        let problem = |limit: String| {
            Problem::new(format!("{}.{key}", self.path), format!("one request would have about {} bytes, but {limit}", count(needed)))
        };
        let recordable = u64::from(limits::VALUE_BYTES_MAX + limits::KEY_BYTES_MAX);
        if bytes > recordable {
            return Err(problem(format!("at most {} MiB can be recorded", recordable >> 20)).help("write fewer or smaller values"));
        }
        match self.request_bytes_max {
            Some(accepted) if needed > accepted && bytes > ALWAYS_VALID_BYTES => {
                let help = format!("lower {key}, or raise etcd's limit with --etcd-flag=--max-request-bytes={needed}");
                Err(problem(format!("the cluster accepts only {}", count(accepted))).help(help))
            }
            _ => Ok(()),
        }
    }

    /// Checks a response with this many keys, each of which takes `bytes_per_key`. The setting `key` limits their number.
    pub fn check_response(&self, key: &str, keys: u64, bytes_per_key: u64, bytes_max: u64) -> Checked {
        let keys_max = bytes_max / bytes_per_key.max(1);
        if keys <= keys_max {
            return Ok(());
        }
        let message = format!("a response with {keys} keys could exceed {} MiB, which is too large to record", bytes_max >> 20);
        let help = format!("set it to at most {keys_max}, or use fewer keys or smaller values");
        Err(Problem::new(format!("{}.{key}", self.path), message).help(help))
    }
}
