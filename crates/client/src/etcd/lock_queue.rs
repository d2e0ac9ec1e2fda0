//! Waiting for a lock outside the member, when the member cannot do that.
//!
//! The locks that wait in a member share one watch stream, which has the token of the first of them. Once that token is stale, the member
//! rejects the wait of every further lock, whatever its own token is. The key of such a lock stays in the queue.
//!
//! Requesting it again at once would be harmful: rejections that coincide can deadlock that stream (seen in etcd 3.7.5). At the head of
//! the queue a lock needs no watch.

use std::time::Duration;

use ticketcd_history::Blob;
use ticketcd_history::request::{Range, ResponseBody, Sort, SortOrder, SortTarget, prefix_end};
use ticketcd_wire as wire;
use ticketcd_wire::response::Reply;

use super::channel::Channel;

const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Returns when the key of a lease is the first in the queue, or the queue is empty or cannot be read. The caller sets the bound.
pub(super) async fn await_turn(channel: &Channel, name: &Blob, lease: i64) {
    let prefix = [name.as_bytes(), b"/"].concat();
    let sort = Sort { order: SortOrder::Ascend, target: SortTarget::CreateRevision };
    let head = Range { key: prefix.as_slice().into(), range_end: prefix_end(&prefix), sort, limit: 1, ..Range::default() };
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let read = channel.send(|channel| wire::range(&channel.transport, &head)).await.result;
        let Ok(Ok(Reply { body: ResponseBody::Range(queue), .. })) = read else { return };
        if queue.kvs.first().is_none_or(|first| first.lease == lease) {
            return;
        }
    }
}
