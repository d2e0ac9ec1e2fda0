//! The probes of tokens that no member has issued. The check `authorization` judges those that differ only a little from a genuine one.

use ticketcd_history::auth::ANONYMOUS;
use ticketcd_history::error_table::Cause;
use ticketcd_history::probe::{FORGED_TOKEN, NO_TOKEN};

use super::{Probed, Session, failure, named};
use crate::etcd::CallError;

/// The Base64 of `{"alg":"none"}`.
const UNSIGNED_HEADER: &str = "eyJhbGciOiJub25lIn0";

/// An empty token, broken simple tokens, and a JWT of `{"alg":"none"}` without any claims.
const INVALID_TOKENS: [&str; 5] = ["", ".", "unknown.x", "unknown.1", "eyJhbGciOiJub25lIn0.e30."];

impl Session<'_> {
    /// etcd may reject these tokens in any words, as long as it still serves the next valid request.
    pub(super) async fn invalid_tokens(&mut self) -> Probed {
        let stranger = named("Connecting", self.client.as_user(ANONYMOUS).await)?;
        for token in INVALID_TOKENS {
            stranger.channel().transport.set_token(token.parse().expect("the tokens are valid header values"));
            stranger.call(&self.local_read(), self.timeout).await;
        }
        self.send("A valid range request, sent after invalid tokens,", self.local_read()).await.map(drop)
    }

    pub(super) async fn forged_tokens(&mut self) -> Probed {
        let Some((user, password)) = &self.client.security().user else { return Ok(()) };
        let log_in = async |etcd: &etcd_client::Client| etcd.auth_client().authenticate(user.clone(), password.clone()).await;
        let issued = named("Authenticate", self.client.ask(self.timeout, log_in).await)?;
        let stranger = named("Connecting", self.client.as_user(ANONYMOUS).await)?;
        let is_served = async || match stranger.call(&self.local_read(), self.timeout).await {
            // A client with a certificate and no token is a user without permissions.
            outcome if matches!(outcome.cause(), Some(Cause::TokenNotAccepted | Cause::NotPermitted)) => Ok(false),
            outcome => CallError::response(outcome).map(|_| true).map_err(|error| failure("A range request", error)),
        };
        let present = |token: &str| token.parse().map(|token| stranger.channel().transport.set_token(token)).is_ok();
        // etcd issues a token only while authentication is enabled, so it must ask for one now.
        if is_served().await? {
            return Err(failure(NO_TOKEN, "it was served"));
        }
        for (difference, token) in forgeries(issued.token()) {
            if present(&token) && is_served().await? {
                return Err(failure(FORGED_TOKEN, difference));
            }
        }
        if present(issued.token()) && is_served().await? { Ok(()) } else { Err(failure("A range request", "a new token was not accepted")) }
    }
}

/// Tokens that look like this one, each with how it differs.
fn forgeries(token: &str) -> Vec<(&'static str, String)> {
    // The first character, because the last one of Base64 has bits that mean nothing.
    let altered = |text: &str| format!("{}{}", if text.starts_with('A') { 'B' } else { 'A' }, text.get(1..).unwrap_or_default());
    match token.split('.').collect::<Vec<_>>()[..] {
        [header, claims, signature] => vec![
            ("its signature was altered", format!("{header}.{claims}.{}", altered(signature))),
            ("its signature was removed", format!("{header}.{claims}.")),
            ("its algorithm was changed to \"none\"", format!("{UNSIGNED_HEADER}.{claims}.")),
        ],
        _ => vec![("its first character was altered", altered(token))],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forgery_keeps_the_claims_of_a_jwt_and_the_index_of_a_simple_token() {
        let tokens = |token| forgeries(token).into_iter().map(|(_, forged)| forged).collect::<Vec<_>>();
        assert_eq!(tokens("h.c.Asig"), ["h.c.Bsig", "h.c.", "eyJhbGciOiJub25lIn0.c."]);
        assert_eq!(tokens("secret.17"), ["Aecret.17"]);
    }
}
