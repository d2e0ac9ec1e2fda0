//! A limit on the memory of a command: what was written to be judged may be made to exhaust it. Even a small history file can need a lot of
//! memory, because it is compressed.
//!
//! The limit is on what the process has in memory, as the kernel counts it. It is looked at every few milliseconds, so that it is
//! exceeded by what is allocated in between.

use std::str::FromStr;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use ticketcd_base::platform;
use ticketcd_base::settings::units::Size;

use super::Failure;

/// How often the memory is looked at.
const INTERVAL: Duration = Duration::from_millis(5);

/// An amount of memory, bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Memory(u64);

impl FromStr for Memory {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(Size(bytes)) if (1.0..u64::MAX as f64).contains(&bytes) => Ok(Self(bytes as u64)),
            _ => Err(format!("{text:?} is not an amount of memory, such as 512MiB or 4GiB")),
        }
    }
}

impl std::fmt::Display for Memory {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        Size(self.0 as f64).fmt(formatter)
    }
}

impl Memory {
    /// Nine tenths of what is available on the machine and in the control group of this process. None where that is not known.
    fn available() -> Option<Self> {
        let bytes = platform::current().available_bytes()?;
        Some(Self((bytes / 10 * 9) >> 20 << 20))
    }

    /// Does work within this much memory, or within what is available. When it needs more, the command ends, and the process with
    /// it: the work is not waited for.
    pub(super) fn bound<T: Send + 'static>(limit: Option<Self>, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
        // The sender is dropped when the work ends, however it does.
        let (working, ended) = channel::<()>();
        let worker = thread::spawn(move || {
            let _working = working;
            work()
        });
        let limit_or_available = limit.or_else(Self::available);
        while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
            if let Some(bound) = limit_or_available
                && platform::current().resident_bytes().is_some_and(|bytes| bytes > bound.0)
            {
                let next = match limit {
                    Some(_) => "Allow more with --memory",
                    None => "That is 90% of the available memory: stop other programs, or use a machine with more memory",
                };
                return Err(Failure::NotCarriedOut(format!("more than {bound} of memory is needed. {next}")));
            }
        }
        Ok(worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_a_positive_size() {
        let read = |text: &str| text.parse::<Memory>().map(|memory| (memory.0, memory.to_string())).ok();
        assert_eq!(read("512MiB"), Some((512 << 20, "512MiB".to_owned())));
        assert_eq!(read("2048 KiB"), Some((2 << 20, "2MiB".to_owned())));
        assert_eq!(read("4GiB"), Some((4 << 30, "4GiB".to_owned())));
        assert_eq!(read(" +1024 GiB"), Some((1 << 40, "1TiB".to_owned())));
        assert_eq!(read("500MB"), Some((500_000_000, "500MB".to_owned())));
        assert_eq!(read("2GB"), Some((2_000_000_000, "2GB".to_owned())));
        for wrong in ["", "5", "5m", "-1GiB", "0GiB", "GiB", "99999999999999999999GiB", "18446744073709551615GiB"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn work_within_the_limit_is_done_and_other_work_is_not_waited_for() {
        assert_eq!(Memory::bound(None, || 7).unwrap(), 7);
        let failure = Memory::bound(Some(Memory(1 << 10)), || thread::sleep(Duration::from_secs(600))).unwrap_err();
        assert!(
            matches!(&failure, Failure::NotCarriedOut(text) if text.contains("more than 1KiB") && text.contains("--memory")),
            "{failure}"
        );
    }
}
