//! The recording proxy between a user's program and the members of a cluster.
//!
//! It terminates nothing but TLS. Each connection of the program has one connection to a member, and every byte is passed on as it is: streams,
//! flow control, pings, deadlines and GOAWAY are those of the program and of etcd. On the way the bytes are read as HTTP/2 (`frames`,
//! `hpack`), gRPC (`tap`, `watches`) and etcd's messages (`ticketcd_wire`), and become events of the run (`journal`). Requests to the JSON
//! gateway are read as the gRPC calls that it makes of them (`gateway`). Faults of an instance act at its `gates`.
//!
//! A request is recorded before its last byte goes on, and a response before the program can have it. So the recorded interval of a call
//! contains the one at the member, and a recorder that is behind slows the program down instead of losing an event.

mod connection;
mod frames;
mod gates;
mod gateway;
mod hashing;
mod hpack;
mod huffman;
mod journal;
mod replay;
mod server;
mod tap;
#[cfg(test)]
mod tests;
mod tls;
mod watches;

pub use frames::Side;
pub use gates::{Closed, Gates, GrantedLease, Losing};
pub use hashing::{Recordable, Values};
pub use replay::replay;
pub use server::{InstanceOf, Options, Ports, Proxy};
pub use tls::{Tls, TlsFiles};
