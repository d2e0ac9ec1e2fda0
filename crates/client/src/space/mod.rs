//! The account of the space that is left in a cluster that ticketcd did not start. Every write and deletion draws on it.
//!
//! If one member's database reaches its quota, the `NOSPACE` alarm stops the writes of all clients until an operator steps in. etcd cannot
//! be asked whether a write would fit, because every refusal raises that alarm, and the size that a member reports includes only what it
//! has committed. So ticketcd keeps its own account:
//!
//! - The [`Ledger`] follows the size of every member, and derives the [`Terms`]: how much room the fullest member has, and which revisions
//!   the sizes include.
//! - Each process that writes has a `Balance`, which charges the [`Cost`] of each write against those terms until a size includes it.
//! - The [`Wallet`] shares a balance among the tasks of a process, and makes them wait.
//!
//! Nothing here does I/O; `etcd::quota` reads the members. The promise that no known quota is exceeded is tested by
//! `no_known_quota_is_ever_exceeded` in `simulation/`, and on real clusters by the modules `quota` and `guest` in `tests/cluster`.

mod balance;
mod cost;
mod ledger;
#[cfg(test)]
mod simulation;
mod terms;
mod wallet;

pub use cost::{COPIED_VALUES, Cost, tombstone_bytes};
pub use ledger::{COMMIT_INTERVAL_MAX, Ledger, NearQuota, Plan, Reading};
pub use terms::{Limit, NO_QUOTA, Quota, Terms};
pub(crate) use wallet::{NoRoom, Payment};
pub use wallet::{Reservation, Wallet};
