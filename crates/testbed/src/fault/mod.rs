//! Faults: what breaks, when, and the record of what really happened.
//!
//! A run generates a [`Plan`] from the scenario and the seed, and an [`Injector`] executes it beside the load: each fault waits
//! until it is due, triggered and its target is there, is injected, watched, healed, and counts as healed when the members it
//! hit follow the cluster's leader again. Every step is an event; only what really happened is recorded.
//!
//! The seed fixes the plan: when each fault is due, and the order in which members are tried when a target leaves a
//! choice. It does not fix who leads at that moment, nor how long a recovery takes.
//!
//! A fault is a value that implements [`Fault`]; `table` lists them all. Faults may overlap, so the
//! operations that they are made of, those of [`FaultExecutor`], keep count: a member is resumed when the last pause ends, a
//! link opens when the last demand on it is withdrawn. Faults that cannot overlap take turns, by their [`Interference`].
//! The recipe for another fault is in `docs/architecture.md`.

mod admission;
mod definition;
mod effects;
mod executor;
mod generator;
mod injector;
mod link_set;
mod links;
mod ownership;
mod plan;
mod release_order;
mod sequence;
pub mod settings;
mod table;
mod target;
mod turns;

// The faults themselves; the table names them.
mod corruption;
mod crash_points;
mod disk;
mod instance_faults;
mod link_faults;
mod maintenance;
mod membership;
mod partition;
mod power_loss;
mod process_faults;
mod restore;
mod upgrade;

pub use admission::Rejection;
pub use crash_points::DiskOperation;
pub use definition::{Facts, Fault, Healing, Injected, Injection, Pending, Repetition, StateTrigger};
pub use disk::DiskTrouble;
pub use executor::FaultExecutor;
pub use generator::FaultGenerator;
pub use injector::{Ends, Injector, Intervention, Repetitions, RunServices};
pub use instance_faults::{InstanceTarget, Instances, OnInstances};
pub use link_set::{Direction, LinkSet, Pair};
pub use links::isolating;
pub use membership::{grow, make_leader};
pub use plan::{Follows, Plan, PlannedFault, UnavailableFault, trigger_available};
pub use release_order::{ReleaseOrderError, check_named_releases, check_releases, replacements};
pub use restore::{RestoreError, prepare_restores};
pub use settings::Scope;
pub use table::*;
pub use target::{Aim, Claim, ResolvedTarget};
pub use turns::Interference;
