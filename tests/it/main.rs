//! The integration tests that need neither etcd nor a network. The others are in `tests/cluster`.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it prints for developers")]

mod architecture;
mod catalogue;
mod documented_commands;
mod examples;
mod explanations;
mod fans;
mod golden;
mod hostile_scenarios;
mod limits;
mod net;
mod orders;
mod own_sale;
mod published_interfaces;
mod screens;
mod stored_runs;
mod stored_sales;
#[allow(dead_code, unused_imports, reason = "these tests need only a part of it")]
#[path = "../support/mod.rs"]
mod support;
