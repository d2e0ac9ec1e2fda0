//! The record of what happened to an etcd cluster, for every program that judges it.
//!
//! One stream of typed events ([`event`]), written by every producer of a run and read by everything else. The etcd level is
//! complete by itself: calls with their requests and responses ([`call`], [`request`]), watches ([`watch`]), member
//! processes ([`member`]), faults ([`fault`]), audits ([`audit`]), metrics ([`metrics`]), Raft and the WAL ([`protocol`]). What a client
//! meant by its calls is an annotation ([`annotation`]): a history without any is judged by the same etcd checks. A failed call has a
//! [`code`] and a message, which the [`error_table`] classifies.
//!
//! The load may come from several processes ([`driver`]), whose events are merged ([`merging`]).
//!
//! A run directory ([`run_dir`], [`run_info`]) is what people share, and [`sources`] says what evidence it has. Its history file is written
//! ([`writer`]) and read ([`reader`], [`read_ahead`]) in frames, and the reader reports any change after the run ([`integrity`]).
//!
//! No file of a run and no message may contain the user's [`secrets`].
//!
//! The package also holds what both the recording and the evaluating half need to know: etcd's [`known_bugs`], and how to print a [`quantity`].

pub mod annotation;
pub mod api_error;
pub mod audit;
pub mod auth;
pub mod blob;
pub mod bounded;
pub mod byte_budget;
pub mod call;
pub mod code;
mod coding;
mod dictionary;
pub mod driver;
pub mod election;
pub mod error_table;
pub mod event;
pub mod fault;
pub mod fault_lines;
mod frame;
pub mod generated;
pub mod ids;
pub mod impact;
pub mod integrity;
pub mod invalid;
mod key_range;
pub mod known_bugs;
pub mod leadership;
pub mod left_out;
pub mod maintenance;
pub mod member;
pub mod member_log;
pub mod membership;
pub mod merging;
pub mod metrics;
pub mod names;
pub mod outage_probe;
mod payload;
pub mod probe;
pub mod program;
pub mod protocol;
pub mod quantity;
pub mod quorum;
pub mod read_ahead;
pub mod read_progress;
pub mod reader;
pub mod releases;
pub mod request;
pub mod restore;
pub mod run_dir;
pub mod run_file;
pub mod run_info;
pub mod secrets;
pub mod shortage;
pub mod snapshot;
pub mod sources;
pub mod spares;
pub mod spill;
pub mod spool;
pub mod store;
pub mod text;
pub mod version;
pub mod watch;
pub mod web_shop;
pub mod writer;

#[cfg(test)]
mod file_tests;

pub use blob::Blob;
pub use frame::{BoundFile, Closing, SHARED_FRAME_BYTES_MAX};
pub use ids::{MemberIndex, Nanos, OrderId, OrderKey, Revision, nanos, seconds};
pub use key_range::KeyRange;
pub use run_file::io_reason;
