//! Members that use TLS with each other.

use std::time::Duration;

use ticketcd_client::etcd::{Endpoint, Security, page};
use ticketcd_client::record::Sink;
use ticketcd_testbed::testbed::{Route, local};

use crate::support::{local_options, ticketcd};

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test]
async fn a_peer_is_let_in_only_with_a_certificate() {
    let directory = tempfile::tempdir().unwrap();
    let mut options = local_options(directory.path(), 3);
    options.cluster.peer_tls = true;
    let testbed = local::start(options, Sink::discarding()).await.unwrap();
    testbed.await_healthy(TIMEOUT).await.unwrap();
    let clients = testbed.clients(Route::Harness, 1).await.unwrap();
    let file = |name| Some(directory.path().join("certificates").join(name));
    let stranger = Security { ca_certificate: file("ca.pem"), ..Security::default() };
    let peer = Security { certificate: file("member.pem"), key: file("member-key.pem"), ..stranger.clone() };
    let members = clients[0].member_list(TIMEOUT).await.unwrap();
    assert_eq!(members.len(), 3);
    for member in members {
        let url = &member.peer_urls[0];
        assert!(url.starts_with("https://127.0.0.1:"), "{url}");
        let address = Endpoint::Url(url.clone());
        assert!(page::get(&address, &peer, "/version", 1_024).await.unwrap().contains("etcdserver"));
        assert!(page::get(&address, &stranger, "/version", 1_024).await.is_err());
    }
    testbed.stop().await;
}

#[test]
fn what_needs_the_traffic_between_members_is_refused() {
    for setting in ["cluster.record_protocol=true", "cluster.peer_round_trip=10ms"] {
        let output = ticketcd(&["run", "kv", "--dry-run"]).set(&["cluster.peer_tls=true", setting]).run();
        output.expect_code(64);
        assert!(output.stderr.contains("cluster.peer_tls"), "{}", output.stderr);
    }
}
