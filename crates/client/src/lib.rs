//! Clients of etcd that record every request: connections, failover, watches, samples and audits.
//!
//! Every module uses only those before it in this list: space, record, etcd, gate.

pub mod space;

pub mod record;

pub mod etcd;

pub mod gate;
