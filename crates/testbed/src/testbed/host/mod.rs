//! What this machine provides for members, on any backend: supervised processes, logs, scratch directories, and disks that faults can reach.

pub(super) mod capped_log;
pub mod disk;
pub(super) mod process_tree;
pub mod program;
pub mod scratch;
pub mod supervisor;
