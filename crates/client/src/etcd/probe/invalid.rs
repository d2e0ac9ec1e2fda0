//! The probe of invalid requests and tokens. etcd may reject them in any words, as long as it still serves the next valid request.

use ticketcd_history::auth::{ANONYMOUS, AuthRequest};
use ticketcd_wire::invalid;

use super::{Probed, Session, named};

/// Tokens that no member has issued: an empty one, broken simple tokens, and a JWT of `{"alg":"none"}` without any claims.
const TOKENS: [&str; 5] = ["", ".", "unknown.x", "unknown.1", "eyJhbGciOiJub25lIn0.e30."];

impl Session<'_> {
    pub(super) async fn invalid_requests(&mut self) -> Probed {
        self.administer(vec![("RoleAdd", AuthRequest::RoleAdd { role: self.name.clone() })]).await?;
        for request in invalid::requests(&self.name) {
            let _ = tokio::time::timeout(self.timeout, self.client.channel().send(|channel| request.send(&channel.transport))).await;
            self.still_serves(request.description).await?;
        }
        let stranger = named("Connecting", self.client.as_user(ANONYMOUS).await)?;
        for token in TOKENS {
            stranger.channel().transport.set_token(token.parse().expect("the tokens are valid header values"));
            stranger.call(&self.local_read(), self.timeout).await;
        }
        self.still_serves("invalid tokens").await?;
        self.administer(vec![("RoleDelete", AuthRequest::RoleDelete { role: self.name.clone() })]).await
    }

    async fn still_serves(&self, after: &str) -> Probed {
        self.send(&format!("A valid range request, sent after {after},"), self.local_read()).await.map(drop)
    }
}
