//! Load from several processes: drivers.
//!
//! The coordinator of a run does everything but the load. It polls each driver (`poller`); a poll carries the commands for it, and the
//! response its events and a reading of its clock (`protocol`). To the rest of the run all drivers together are one generator of load
//! (`pool`), and their events are part of the one history. `driver` is the other end.

mod driver;
mod poller;
mod pool;
mod protocol;

pub use driver::serve;
pub use pool::{DriverError, Drivers, Placement, SKEW_VARIABLE};
pub use protocol::{Assignment, Connection};
