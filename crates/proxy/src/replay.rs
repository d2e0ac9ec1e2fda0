//! The proxy without its sockets, for tests and fuzzing.

use std::sync::Arc;

use ticketcd_client::record::Sink;
use ticketcd_history::{Blob, MemberIndex};

use crate::frames::Side;
use crate::gates::Gates;
use crate::journal::{Journal, Traffic};
use crate::tap::{Closer, Tap};

const PROCESS: u32 = 1;

/// Records one connection to the first member as the proxy would. Each chunk comes with the side that sent it, and after the last one
/// the program closes the connection.
///
/// Like the proxy, it waits while the sink's queue is full, for which it needs Tokio's timer.
pub async fn replay(chunks: impl IntoIterator<Item = (Side, impl AsRef<[u8]>)>, sink: Sink) {
    let traffic = Arc::new(Traffic::new(sink, true, Blob::default(), None, Gates::new(1)));
    let mut tap = Tap::new(Journal::open(Arc::clone(&traffic), PROCESS, None, MemberIndex(0)));
    for (from, chunk) in chunks {
        tap.read(from, chunk.as_ref());
        tap.journal.flush().await;
    }
    tap.close(Closer::Program).await;
    traffic.record_unrecorded().await;
}
