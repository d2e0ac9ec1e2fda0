//! The ticket shop on etcd: its dataset, its queries and its purchase strategies.
//!
//! Every module uses only those before it in this list: shop, dataset, web.

pub mod shop;

pub mod dataset;

pub mod web;
