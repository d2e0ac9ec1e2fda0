//! What a disk holds only while it has power, and the switch.

use std::io;
use std::path::PathBuf;

use rand::{Rng, RngExt};

use super::contents::Contents;
use super::directories::Directories;
use super::{Loss, NameOrder};

/// The share of cuts that lose everything. It is the most likely outcome on a real machine, whose kernel writes back only after seconds.
const TOTAL_LOSS_PERCENT: u32 = 40;

#[derive(Debug)]
pub(super) struct Cache {
    pub(super) power: Power,
    pub(super) contents: Contents,
    pub(super) directories: Directories,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Power {
    On,
    /// Syncs hang. An error would let etcd react, which it cannot when its machine has no power.
    Off,
    /// Syncs fail, because the process was killed: the kernel ends no process before its requests to FUSE have a reply.
    OffAndKilled,
}

impl Cache {
    /// `removed` is a directory for files that a cut may bring back.
    pub(super) fn new(removed: PathBuf) -> Self {
        Self { power: Power::On, contents: Contents::default(), directories: Directories::new(removed) }
    }

    pub(super) fn write_back(&mut self) {
        self.contents.write_back();
        self.directories.write_back();
    }

    /// Loses all that is not synced, or a random part of it.
    pub(super) fn lose(&mut self, order: NameOrder, loses_all: bool, random: &mut impl Rng) -> io::Result<Loss> {
        let at_risk = self.directories.at_risk(order);
        let loss = if loses_all || random.random_ratio(TOTAL_LOSS_PERCENT, 100) {
            Loss { name_changes: at_risk, bytes: self.contents.lose_all()? }
        } else {
            Loss { name_changes: random.random_range(0..=at_risk), bytes: self.contents.lose_some(random)? }
        };
        self.directories.lose(loss.name_changes)?;
        Ok(loss)
    }
}
