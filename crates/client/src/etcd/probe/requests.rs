//! The probes that consist of gRPC requests, apart from watches.

use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType};
use ticketcd_history::Blob;
use ticketcd_history::auth::{Access, AuthRequest, Permission};
use ticketcd_history::election::{ElectionRequest, ElectionResponse};
use ticketcd_history::maintenance::MaintenanceRequest;
use ticketcd_history::request::{Put, Request, ResponseBody, Txn, TxnOp, delete, get, put, scan};
use tokio::time::{Instant, sleep};

use super::{Probed, Session, failure, named};
use crate::etcd::{Client, ClientError};

/// Long enough that a lease which a failed attempt leaves behind does not expire during the audit.
const LEASE_TTL_SECONDS: i64 = 3_600;

/// This many reads fit into the 512 KiB that gRPC accepts beyond `--max-request-bytes`. etcd may rightly reject a larger transaction.
const TXN_READS_MAX: usize = 10_000;

/// The peer URL of a learner that never starts, without its port. Nothing listens on these sockets.
pub const ABSENT_LEARNER: &str = "unix://absent:";
/// etcd rejects membership changes until its members have been connected for 5 s (`HealthInterval`).
const UNHEALTHY: &str = "etcdserver: unhealthy cluster";
const UNHEALTHY_MAX: Duration = Duration::from_secs(7);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A transaction that adds an entry of about this size to the Raft log and changes nothing, because its put is in the branch not taken.
pub fn no_op_write(bytes: usize) -> Request {
    Request::Txn(Txn { failure: vec![TxnOp::Put(put("unwritten".into(), vec![b'x'; bytes].into()))], ..Txn::default() })
}

/// Adds a learner that never starts, and removes it again. It takes over a learner that an interrupted call has left behind.
///
/// # Errors
/// The name of the request that failed, with its error.
pub async fn add_and_remove_learner(client: &Client, timeout: Duration) -> Result<(), (&'static str, ClientError)> {
    let id = add_absent_learner(client, timeout).await.map_err(|error| ("MemberAdd", error))?;
    change_members(client, timeout, || client.remove_member(id, timeout)).await.map_err(|error| ("MemberRemove", error))
}

/// Adds a learner that never starts, unless there is one already. Returns its id.
pub async fn add_absent_learner(client: &Client, timeout: Duration) -> Result<u64, ClientError> {
    add_learner(client, &absent_url(), timeout).await
}

/// Gives the learner that never starts another peer URL.
pub async fn readdress_absent_learner(client: &Client, timeout: Duration) -> Result<(), ClientError> {
    let id = add_absent_learner(client, timeout).await?;
    change_members(client, timeout, || client.readdress(id, vec![absent_url()], timeout)).await
}

/// It is random because etcd derives a member's id from its URL and the current second, and rejects the id of a removed member.
fn absent_url() -> String {
    format!("{ABSENT_LEARNER}{}", rand::random_range(1..=u16::MAX))
}

/// Adds a learner, unless there is one already: the response to an earlier request may have been lost.
async fn add_learner(client: &Client, peer_url: &str, timeout: Duration) -> Result<u64, ClientError> {
    let is_ours = |url: &String| url == peer_url || url.starts_with(ABSENT_LEARNER);
    let add = || async {
        match client.member_list(timeout).await?.iter().find(|listed| listed.peer_urls.iter().any(is_ours)) {
            Some(listed) => Ok(listed.id),
            None => client.add_learner(vec![peer_url.to_owned()], timeout).await,
        }
    };
    change_members(client, timeout, add).await
}

/// Sends a membership change as soon as etcd considers its members connected.
async fn change_members<T, Change: Future<Output = Result<T, ClientError>>>(
    client: &Client,
    timeout: Duration,
    change: impl Fn() -> Change,
) -> Result<T, ClientError> {
    let began = Instant::now();
    loop {
        // etcd 3.5 drops a change that directly follows another (etcd#15528). A linearizable read in between prevents that.
        client.range(&get([0].into()), timeout).await?;
        match change().await {
            Err(ClientError::Call { message, .. }) if message == UNHEALTHY && began.elapsed() < UNHEALTHY_MAX => sleep(RETRY_PAUSE).await,
            changed => return changed,
        }
    }
}

impl Session<'_> {
    pub(super) async fn maintenance(&mut self) -> Probed {
        // etcd 3.4 responds to these without a header, which `send` would take for an error.
        for (name, action, kind) in [
            ("Listing the alarms", AlarmAction::Get, AlarmType::None),
            ("Disarming an alarm that is not raised", AlarmAction::Deactivate, AlarmType::Nospace),
        ] {
            let alarm = async |etcd: &etcd_client::Client| etcd.maintenance_client().alarm(action, kind, None).await;
            named(name, self.client.ask(self.timeout, alarm).await)?;
        }
        for (name, request) in [
            ("Status", MaintenanceRequest::Status),
            ("Hash", MaintenanceRequest::Hash),
            ("HashKV", MaintenanceRequest::HashKv { revision: 0 }),
            ("Snapshot", MaintenanceRequest::Snapshot),
            ("Defragment", MaintenanceRequest::Defragment),
        ] {
            self.send(name, Request::Maintenance(request)).await?;
        }
        Ok(())
    }

    /// Reads a value that nearly fills a request. Only the first member writes it, because every copy ends up in the history.
    pub(super) async fn large_value(&mut self) -> Probed {
        let (key, bytes) = (self.prober.key("large"), self.prober.limits.large_value_bytes());
        let found = self.send("A range request for a large value", Request::Range(get(key.clone()))).await?;
        if matches!(found.body, ResponseBody::Range(found) if found.kvs.is_empty()) {
            let mut value = self.name.clone().into_bytes();
            value.resize(bytes.max(value.len()), b'x');
            self.call(&format!("A put of {bytes} bytes"), Request::Put(put(key.clone(), value.into()))).await?;
            self.send("A range request for a large value", Request::Range(get(key))).await?;
        }
        Ok(())
    }

    pub(super) async fn keys(&mut self) -> Probed {
        self.put().await?;
        self.catch_up().await?;
        self.send("A serializable range request", self.local_read()).await?;
        let reads = std::iter::repeat_n(TxnOp::Range(get(self.key.clone())), self.prober.limits.txn_operations.min(TXN_READS_MAX));
        self.send("A transaction of many reads within --max-txn-ops", Request::Txn(Txn { success: reads.collect(), ..Txn::default() }))
            .await?;
        self.send("Txn", no_op_write(1)).await?;
        self.call("DeleteRange", Request::Delete(delete(scan(self.prober.key(""))))).await.map(drop)
    }

    async fn grant(&mut self) -> Probed<i64> {
        match self.call("LeaseGrant", Request::LeaseGrant { id: 0, ttl: LEASE_TTL_SECONDS }).await?.body {
            ResponseBody::Lease { id, .. } => Ok(id),
            _ => Err(failure("LeaseGrant", "the response contains no lease")),
        }
    }

    pub(super) async fn leases(&mut self) -> Probed {
        let id = self.grant().await?;
        self.call("A put with a lease", Request::Put(Put { lease: id, ..put(self.key.clone(), self.name.as_str().into()) })).await?;
        self.call("LeaseTimeToLive", Request::LeaseTimeToLive { id, keys: true }).await?;
        self.call("LeaseLeases", Request::Leases).await?;
        let stream = self.client.ask(self.timeout, |etcd| async { etcd.lease_client().keep_alive(id).await }).await;
        let (mut keeper, mut responses) = named("LeaseKeepAlive", stream)?;
        self.call("LeaseRevoke", Request::LeaseRevoke { id }).await?;
        // One stream serves all of a client's leases, so it must outlive any one of them.
        for name in ["A keep-alive for a revoked lease", "A keep-alive on a stream that has reported a revoked lease"] {
            self.wait(name, keeper.keep_alive()).await?;
            self.wait(name, responses.message()).await?.ok_or_else(|| failure(name, "the member ended the stream"))?;
        }
        Ok(())
    }

    pub(super) async fn locks_and_elections(&mut self) -> Probed {
        let (name, lease) = (self.key.clone(), self.grant().await?);
        if let ResponseBody::Lock { key } = self.call("Lock", Request::Lock { name, lease }).await?.body {
            self.call("Unlock", Request::Unlock { key }).await?;
        }
        let name = self.prober.key(&format!("{}-election", self.name));
        let election = |request| Request::Election(Box::new(request));
        let campaign = ElectionRequest::Campaign { name: name.clone(), lease, value: self.name.as_str().into() };
        if let ResponseBody::Election(response) = self.call("Campaign", election(campaign)).await?.body
            && let ElectionResponse::Elected(leader) = *response
        {
            let value = format!("{} again", self.name).into();
            self.call("Proclaim", election(ElectionRequest::Proclaim { leader: leader.clone(), value })).await?;
            self.call("Leader", election(ElectionRequest::Leader { name: name.clone() })).await?;
            let observe = |etcd: &etcd_client::Client| {
                let (mut elections, name) = (etcd.election_client(), name.as_bytes().to_vec());
                async move { elections.observe(name).await?.message().await }
            };
            named("Observe", self.client.ask(self.timeout, observe).await)?
                .ok_or_else(|| failure("Observe", "the member ended the stream"))?;
            self.call("Resign", election(ElectionRequest::Resign { leader })).await?;
        }
        self.call("LeaseRevoke", Request::LeaseRevoke { id: lease }).await.map(drop)
    }

    pub(super) async fn administer(&self, requests: Vec<(&str, AuthRequest)>) -> Probed {
        for (name, request) in requests {
            self.send(name, Request::Auth(Box::new(request))).await?;
        }
        Ok(())
    }

    /// Adds a user and a role with the session's name, which may read only the session's key.
    pub(super) async fn add_reader(&self) -> Probed {
        let name = || self.name.clone();
        let permission = Permission { access: Access::Read, key: self.key.clone(), range_end: Blob::default() };
        self.administer(vec![
            ("RoleAdd", AuthRequest::RoleAdd { role: name() }),
            ("RoleGrantPermission", AuthRequest::RoleGrantPermission { role: name(), permission }),
            ("UserAdd", AuthRequest::UserAdd { user: name(), no_password: false }),
            ("UserGrantRole", AuthRequest::UserGrantRole { user: name(), role: name() }),
        ])
        .await
    }

    pub(super) async fn users_and_roles(&mut self) -> Probed {
        self.add_reader().await?;
        let (name, other) = (|| self.name.clone(), || format!("{}-no-password", self.name));
        let revoke = AuthRequest::RoleRevokePermission { role: name(), key: self.key.clone(), range_end: Blob::default() };
        self.administer(vec![
            ("UserGet", AuthRequest::UserGet { user: name() }),
            ("UserList", AuthRequest::UserList),
            ("RoleGet", AuthRequest::RoleGet { role: name() }),
            ("RoleList", AuthRequest::RoleList),
            ("UserChangePassword", AuthRequest::UserChangePassword { user: name() }),
            ("Adding a user without a password", AuthRequest::UserAdd { user: other(), no_password: true }),
        ])
        .await?;
        // etcd must reject these two, and may do so in any words. The later requests show that it has survived them.
        for user in [other(), format!("{}-unknown", self.name)] {
            self.client.call(&Request::Auth(Box::new(AuthRequest::WrongPassword { user })), self.timeout).await;
        }
        self.administer(vec![
            ("RoleRevokePermission", revoke),
            ("UserRevokeRole", AuthRequest::UserRevokeRole { user: name(), role: name() }),
            ("RoleDelete", AuthRequest::RoleDelete { role: name() }),
            ("UserDelete", AuthRequest::UserDelete { user: name() }),
            ("Deleting a user without a password", AuthRequest::UserDelete { user: other() }),
        ])
        .await
    }

    pub(super) async fn switch_auth(&mut self) -> Probed {
        // The member may not have applied the previous switch yet.
        self.catch_up().await?;
        self.administer(vec![("AuthDisable", AuthRequest::Disable), ("AuthEnable", AuthRequest::Enable)]).await?;
        self.catch_up().await.map(drop)
    }

    pub(super) async fn membership(&mut self) -> Probed {
        let (client, timeout) = (self.client, self.timeout);
        if self.prober.limits.accepts_learners {
            add_and_remove_learner(client, timeout).await.or_else(|(name, error)| named(name, Err(error)))?;
        }
        let listed = named("MemberList", client.member_list(timeout).await)?;
        let member = listed.first().ok_or_else(|| failure("MemberList", "the list is empty"))?;
        named("MemberUpdate", change_members(client, timeout, || client.readdress(member.id, member.peer_urls.clone(), timeout)).await)
    }

    pub(super) async fn add_learner(&mut self, peer_url: &str) -> Probed {
        named("MemberAdd", add_learner(self.client, peer_url, self.timeout).await).map(drop)
    }

    /// etcd rightly refuses until the learner has caught up, so the request is repeated for as long as the attempt may take.
    pub(super) async fn promote(&mut self, id: u64) -> Probed {
        let (client, timeout, began) = (self.client, self.timeout, Instant::now());
        let promote = || async {
            let is_learner = client.member_list(timeout).await?.iter().any(|listed| listed.id == id && listed.is_learner);
            if is_learner { client.promote(id, timeout).await } else { Ok(()) }
        };
        loop {
            match change_members(client, timeout, promote).await {
                Err(_) if began.elapsed() < timeout => sleep(RETRY_PAUSE).await,
                promoted => return named("MemberPromote", promoted),
            }
        }
    }
}
