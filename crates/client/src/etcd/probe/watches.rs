//! The probe of a watch stream. A client's watches share one stream, which must keep working after etcd has rejected one of them.

use ticketcd_history::Blob;
use ticketcd_history::watch::WatchBody;
use ticketcd_wire::watch::{NewWatch, WatchRequest, WatchResponse, WatchStream};

use super::{Probed, Session, failure, named};
use crate::etcd::watch::open_stream;

const FIRST_ID: i64 = 1;
const UNUSED_ID: i64 = 1_000;

impl Session<'_> {
    pub(super) async fn watches(&mut self) -> Probed {
        // Only a user who is not root can be denied a watch.
        let client = if self.prober.has_auth() {
            self.add_reader().await?;
            named("Authenticate", self.client.as_user(&self.name).await)?
        } else {
            self.client.clone()
        };
        let key = self.key.clone();
        let valid = |id| NewWatch { id, key: key.clone(), ..NewWatch::default() };
        let mut stream = self.wait("Watch", open_stream(&client, valid(FIRST_ID))).await?;
        self.created(&mut stream, "Watch", FIRST_ID).await?;

        let mut last_id = FIRST_ID;
        for (what, request) in [
            ("a watch without permission", WatchRequest::Create(NewWatch { key: "denied".into(), ..valid(UNUSED_ID + 1) })),
            ("a watch of an empty range", WatchRequest::Create(NewWatch { range_end: Blob::from("!"), ..valid(UNUSED_ID + 2) })),
            ("a watch with a duplicate id", WatchRequest::Create(valid(FIRST_ID))),
            ("a watch from a compacted revision", WatchRequest::Create(NewWatch { start_revision: 1, ..valid(UNUSED_ID + 3) })),
            ("a watch from a negative revision", WatchRequest::Create(NewWatch { start_revision: -1, ..valid(UNUSED_ID + 4) })),
            ("cancelling an unknown watch", WatchRequest::Cancel { id: UNUSED_ID }),
            ("a progress request", WatchRequest::Progress),
        ] {
            last_id += 1;
            stream.requests.send(&request);
            stream.requests.send(&WatchRequest::Create(valid(last_id)));
            self.created(&mut stream, &format!("A valid watch, sent on the same stream after {what},"), last_id).await?;
        }

        self.put().await?;
        let is_event = |response: &WatchResponse| response.id == last_id && matches!(response.body, WatchBody::Events(_));
        self.receive(&mut stream, "Delivering an event to a watch", is_event).await?;
        stream.requests.send(&WatchRequest::Cancel { id: last_id });
        let is_cancelled = |response: &WatchResponse| response.id == last_id && matches!(response.body, WatchBody::Cancelled { .. });
        self.receive(&mut stream, "Cancelling a watch", is_cancelled).await
    }

    async fn created(&self, stream: &mut WatchStream, name: &str, id: i64) -> Probed {
        self.receive(stream, name, |response| response.id == id && response.body == WatchBody::Created).await
    }

    /// Reads the stream until a certain response arrives.
    async fn receive(&self, stream: &mut WatchStream, name: &str, is_awaited: impl Fn(&WatchResponse) -> bool) -> Probed {
        let awaited = async {
            while let Some(response) = stream.responses.receive().await? {
                if response.as_ref().is_ok_and(&is_awaited) {
                    return Ok(true);
                }
            }
            Ok::<_, etcd_client::Error>(false)
        };
        self.wait(name, awaited).await?.then_some(()).ok_or_else(|| failure(name, "the member ended the stream"))
    }
}
