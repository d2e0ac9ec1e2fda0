//! Members of different releases in one cluster.

use std::sync::Arc;
use std::time::Duration;

use ticketcd_client::etcd::sampler::Sampler;
use ticketcd_client::record::Recorder;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::fault::ProcessOperation;
use ticketcd_history::request::{Put, Range, Request};
use ticketcd_testbed::fault::FaultExecutor;
use ticketcd_testbed::testbed::Route;
use ticketcd_testbed::testbed::local::{self, LocalOptions};

use crate::support::{local_options, newest_of_line};

const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn the_etcd_of_each_member_is_replaced_on_its_data() {
    let (old, new) = (newest_of_line(5), newest_of_line(6));
    let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
    let (sink, _recorder) = Recorder::start(Vec::new()).unwrap();
    let options = LocalOptions { etcd: old.clone().into(), ..local_options(directory.path(), 3) };
    let testbed = Arc::new(local::start(options, sink.clone()).await.unwrap());
    let clients = testbed.clients(Route::Harness, 1).await.unwrap();
    let sampler = Sampler::start(clients.clone(), sink);
    sampler.await_all_healthy(PATIENCE).await.unwrap();
    let put = Request::Put(Put { key: "key".into(), value: "value".into(), ..Put::default() });
    assert!(matches!(clients[0].call(&put, PATIENCE).await, CallOutcome::Ok(_)));

    let version = |member| sampler.view().borrow().member(member).unwrap().current().unwrap().version().unwrap().to_owned();
    let executor = FaultExecutor::new(&testbed);
    for member in testbed.members() {
        assert_eq!(version(member), old.version.to_string());
        let action = executor.replace(member, &new).await;
        assert!(action.result.is_ok(), "{action:?}");
        assert_eq!((action.operation, action.etcd), (ProcessOperation::Replace, Some(new.version.to_string())));
        sampler.await_all_healthy(PATIENCE).await.unwrap();
        assert_eq!(version(member), new.version.to_string());
        let key = Range { key: "key".into(), serializable: true, ..Range::default() };
        let found = clients[member.index()].range(&key, PATIENCE).await.unwrap();
        assert!(format!("{found:?}").contains("value"), "{} lost its data: {found:?}", member.name());
    }
}
