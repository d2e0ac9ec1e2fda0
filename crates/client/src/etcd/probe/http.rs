//! The probe of what a member serves by HTTP: its own pages, and the JSON gateway. No request here changes anything.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::{Probed, Session, failure};
use crate::etcd::page::{self, Json};

/// More than the large value takes in Base64.
const RESPONSE_BYTES_MAX: u64 = 32 << 20;

impl Session<'_> {
    pub(super) async fn http(&mut self) -> Probed {
        for (path, expected) in
            [("/health", r#""health":"true""#), ("/version", r#""etcdcluster""#), ("/metrics", "etcd_server_has_leader")]
        {
            self.fetch(path, None, expected).await?;
        }
        if !self.prober.limits.has_gateway {
            return Ok(());
        }
        let token = self.gateway_token().await?;
        // Large values cost a member much CPU time in JSON, so only the first member gets them.
        let is_large = self.recorded.member().index() == 0;
        let read_key = BASE64_STANDARD.encode(self.prober.key(if is_large { "large" } else { "absent" }).as_bytes());
        let key = BASE64_STANDARD.encode(self.key.as_bytes());
        // The compare holds, so the put is sent and not applied. Its value is the Base64 of `xxx…`.
        let compare = json!({ "key": key, "target": "CREATE", "result": "EQUAL", "create_revision": "0" });
        let value = "eHh4".repeat(if is_large { self.prober.limits.large_value_bytes() / 3 } else { 1 });
        let txn = format!(r#"{{"compare":[{compare}],"failure":[{{"request_put":{{"key":"{key}","value":"{value}"}}}}]}}"#);
        self.fetch("/v3/kv/txn", Some(Json { body: &txn, token: &token }), "\"succeeded\"").await?;
        for (path, body, expected) in [
            ("/v3/kv/range", json!({ "key": read_key }), if is_large { "create_revision" } else { "member_id" }),
            ("/v3/kv/deleterange", json!({ "key": key }), "member_id"),
            ("/v3/watch", json!({ "create_request": { "key": key } }), "created"),
            ("/v3/lease/leases", json!({}), "member_id"),
            ("/v3/lease/timetolive", json!({ "ID": "1" }), "TTL"),
            ("/v3/lease/keepalive", json!({ "ID": "1" }), "result"),
            ("/v3/lock/unlock", json!({ "key": key }), "member_id"),
            ("/v3/election/resign", json!({ "leader": { "name": key, "key": key, "rev": "1", "lease": "1" } }), "member_id"),
            ("/v3/cluster/member/list", json!({}), "peerURLs"),
            ("/v3/maintenance/status", json!({}), "raftTerm"),
            ("/v3/auth/role/list", json!({}), "member_id"),
        ] {
            self.fetch(path, Some(Json { body: &body.to_string(), token: &token }), &format!("\"{expected}\"")).await?;
        }
        Ok(())
    }

    pub(super) async fn health_pages(&mut self) -> Probed {
        for (path, expected) in [
            ("/livez", "ok"),
            ("/readyz?verbose", "[+]linearizable_read ok"),
            ("/readyz/data_corruption", "ok"),
            // Kubernetes may exclude a check that this release lacks.
            ("/readyz?exclude=data_corruption&exclude=unknown", "ok"),
        ] {
            self.fetch(path, None, expected).await?;
        }
        Ok(())
    }

    async fn gateway_token(&self) -> Probed<String> {
        let Some((name, password)) = &self.client.security().user else { return Ok(String::new()) };
        let body = json!({ "name": name, "password": password }).to_string();
        let response = self.fetch("/v3/auth/authenticate", Some(Json { body: &body, token: "" }), "\"token\"").await?;
        Ok(serde_json::from_str::<Value>(&response).unwrap_or_default()["token"].as_str().unwrap_or_default().to_owned())
    }

    /// Returns the response, which must contain `expected`.
    async fn fetch(&self, path: &str, json: Option<Json<'_>>, expected: &str) -> Probed<String> {
        let name = format!("{} {path}", if json.is_some() { "POST" } else { "GET" });
        let response = self.wait(&name, page::send(self.client.endpoint(), self.client.security(), path, json, RESPONSE_BYTES_MAX)).await?;
        if response.contains(expected) {
            Ok(response)
        } else {
            Err(failure(&name, format_args!("the response lacks {expected}: {response}")))
        }
    }
}
