//! One history from the events of several processes, each with a clock of its own.
//!
//! The coordinator of a run polls every driver for its events ([`packet`]). Each poll also bounds the offset of the driver's clock, by
//! which the events are put on the run's clock ([`clock`]). Then they are merged into the one history of the run ([`merge`]).

pub mod clock;
pub mod merge;
pub mod packet;
