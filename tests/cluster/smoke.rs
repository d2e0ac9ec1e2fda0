//! The main tests on real clusters. `make test` runs them, so they may need nothing but etcd.

mod bad_input;
mod cancel;
mod dataset;
mod end_to_end;
mod etcd;
mod etcd_fields;
mod known_bad;
mod orders;
mod strategies_batched;
mod unusual_names;
