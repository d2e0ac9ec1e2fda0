//! Memory that is used again once everybody else is done with it: what comes fresh from the system has to be cleared by it
//! first, and frames are large.

use std::sync::Arc;

/// What was given out, and may have come back.
#[derive(Debug, Default)]
pub struct Spares<Held>(Vec<Arc<Held>>);

impl<Held> Spares<Held> {
    /// More than are in flight between the reader and the last check. Some are held for longer, by calls that do not end.
    const COUNT_MAX: usize = 128;

    /// One without another owner: the last that was given out, which is most likely still in the CPU's cache.
    pub fn take(&mut self) -> Option<Arc<Held>> {
        let unused = self.0.iter().rposition(|spare| Arc::strong_count(spare) == 1)?;
        Some(self.0.remove(unused))
    }

    /// Remembers one that is given out.
    pub fn remember(&mut self, given_out: &Arc<Held>) {
        if self.0.len() < Self::COUNT_MAX {
            self.0.push(Arc::clone(given_out));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_has_no_other_owner_is_reused() {
        let mut spares = Spares::default();
        let (held, done) = (Arc::new("held"), Arc::new("done"));
        spares.remember(&held);
        spares.remember(&done);
        assert!(spares.take().is_none());
        drop(done);
        assert_eq!(spares.take().as_deref(), Some(&"done"));
        assert!(spares.take().is_none());
    }
}
