//! Sells tickets on an etcd cluster while things break, and proves from the record that none was oversold or lost.
//!
//! Data flows one way, and every module uses only those before it in this list: tasks, classroom, scenario, drivers, live, run, hunt, cli.

pub mod allocator;

mod tasks;

pub mod classroom;

pub mod scenario;

pub mod drivers;

pub mod live;

pub mod run;

pub mod hunt;

pub mod cli;
