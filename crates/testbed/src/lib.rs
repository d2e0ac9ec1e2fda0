//! Where a run happens and what breaks there: etcd releases, testbeds, link proxies and faults.
//!
//! Every module uses only those before it in this list: bolt, protocol, net, release, snapshot, testbed, fault.

mod bolt;

pub mod protocol;

pub mod net;

pub mod release;

pub mod snapshot;

pub mod testbed;

pub mod fault;
