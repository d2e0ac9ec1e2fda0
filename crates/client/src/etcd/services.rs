//! The requests that go through `etcd-client`: users and roles, maintenance, membership and trial watches.

use etcd_client::{AlarmOptions, AlarmType, Client, Error, PermissionType, ResponseHeader, RoleRevokePermissionOptions, UserAddOptions};
use ticketcd_history::Blob;
use ticketcd_history::auth::{Access, AuthRequest, AuthResponse};
use ticketcd_history::error_table::etcd_texts;
use ticketcd_history::maintenance::{
    Alarm, AlarmAction, AlarmKind, AlarmRequest, MaintenanceRequest, MaintenanceResponse, MaintenanceStatus,
};
use ticketcd_history::membership::{MembershipRequest, MembershipResponse};
use ticketcd_history::request::{Request, ResponseBody};
use ticketcd_history::watch::WatchBody;
use ticketcd_wire::watch::{NewWatch, WatchStream};
use tonic::Status;

use super::channel::Channel;

/// The header and the rest of a response.
type HeaderAndBody = (Option<ResponseHeader>, ResponseBody);

/// Sends a request; `None` if it is none of these. Every user that is added gets `password`.
pub(super) async fn send(channel: &Channel, request: &Request, password: &str) -> Result<Option<HeaderAndBody>, Error> {
    let etcd = &channel.etcd;
    match request {
        Request::Auth(request) => auth(channel, request, password).await,
        Request::Maintenance(request) => maintenance(etcd, request).await,
        Request::Membership(request) => membership(etcd, request).await,
        Request::TrialWatch { key, range_end } => trial_watch(channel, key, range_end).await.map(Some),
        _ => Ok(None),
    }
}

async fn auth(channel: &Channel, request: &AuthRequest, password: &str) -> Result<Option<HeaderAndBody>, Error> {
    let mut auth = channel.etcd.auth_client();
    let header = match request {
        AuthRequest::Authenticate { user } => channel.authenticate_as(user, password).await?,
        AuthRequest::WrongPassword { user } => auth.authenticate(user.clone(), format!("not {password}")).await?.take_header(),
        AuthRequest::Enable => auth.auth_enable().await?.take_header(),
        AuthRequest::Disable => auth.auth_disable().await?.take_header(),
        AuthRequest::UserAdd { user, no_password } => {
            let (password, options) = if *no_password { ("", Some(UserAddOptions::new().with_no_pwd())) } else { (password, None) };
            auth.user_add(user, password, options).await?.take_header()
        }
        AuthRequest::UserGet { user } => auth.user_get(user).await?.take_header(),
        AuthRequest::RoleGet { role } => auth.role_get(role).await?.take_header(),
        AuthRequest::UserDelete { user } => auth.user_delete(user).await?.take_header(),
        AuthRequest::UserChangePassword { user } => auth.user_change_password(user, password).await?.take_header(),
        AuthRequest::UserList => {
            let mut response = auth.user_list().await?;
            return Ok(Some((response.take_header(), ResponseBody::Auth(AuthResponse::Names(response.users().to_vec())))));
        }
        AuthRequest::RoleList => {
            let mut response = auth.role_list().await?;
            return Ok(Some((response.take_header(), ResponseBody::Auth(AuthResponse::Names(response.roles().to_vec())))));
        }
        AuthRequest::UserGrantRole { user, role } => auth.user_grant_role(user, role).await?.take_header(),
        AuthRequest::UserRevokeRole { user, role } => auth.user_revoke_role(user, role).await?.take_header(),
        AuthRequest::RoleAdd { role } => auth.role_add(role).await?.take_header(),
        AuthRequest::RoleDelete { role } => auth.role_delete(role).await?.take_header(),
        AuthRequest::RoleGrantPermission { role, permission } => {
            let access = match permission.access {
                Access::Read => PermissionType::Read,
                Access::Write => PermissionType::Write,
                Access::ReadWrite => PermissionType::Readwrite,
            };
            let sent = etcd_client::Permission::new(access, permission.key.as_bytes()).with_range_end(permission.range_end.as_bytes());
            auth.role_grant_permission(role, sent).await?.take_header()
        }
        AuthRequest::RoleRevokePermission { role, key, range_end } => {
            let options = RoleRevokePermissionOptions::new().with_range_end(range_end.as_bytes());
            auth.role_revoke_permission(role, key.as_bytes(), Some(options)).await?.take_header()
        }
        AuthRequest::Status => return Ok(None),
    };
    Ok(Some((header, ResponseBody::Auth(AuthResponse::Done))))
}

async fn maintenance(etcd: &Client, request: &MaintenanceRequest) -> Result<Option<HeaderAndBody>, Error> {
    let mut maintenance = etcd.maintenance_client();
    let (header, body) = match request {
        MaintenanceRequest::Alarm(request) => return alarm(etcd, request).await.map(Some),
        MaintenanceRequest::Status => {
            let mut response = maintenance.status().await?;
            let status = MaintenanceStatus {
                version: response.version().to_owned(),
                leader_id: response.leader(),
                raft_term: response.raft_term(),
                raft_index: response.raft_index(),
                applied_index: response.raft_applied_index(),
                database_bytes: response.db_size(),
                database_in_use_bytes: response.raft_used_db_size(),
                is_learner: response.is_learner(),
                errors: response.errors().to_vec(),
            };
            (response.take_header(), MaintenanceResponse::Status(Box::new(status)))
        }
        MaintenanceRequest::Defragment => maintenance.defragment().await.map(|_| (None, MaintenanceResponse::Defragmented))?,
        MaintenanceRequest::Hash => {
            let mut response = maintenance.hash().await?;
            (response.take_header(), MaintenanceResponse::Hash { hash: response.hash() })
        }
        MaintenanceRequest::HashKv { revision } => {
            let mut response = maintenance.hash_kv(*revision).await?;
            let body = MaintenanceResponse::HashKv { hash: response.hash(), compact_revision: response.compact_version(), revision: 0 };
            (response.take_header(), body)
        }
        MaintenanceRequest::Snapshot => {
            let mut parts = maintenance.snapshot().await?;
            let mut bytes = 0;
            while let Some(part) = parts.message().await? {
                bytes += part.blob().len() as u64;
            }
            (None, MaintenanceResponse::Snapshot { bytes })
        }
        _ => return Ok(None),
    };
    Ok(Some((header, ResponseBody::Maintenance(body))))
}

/// The members of the response are not recorded: the workload names only one that does not exist.
async fn membership(etcd: &Client, request: &MembershipRequest) -> Result<Option<HeaderAndBody>, Error> {
    let header = match request {
        MembershipRequest::Remove { id } => etcd.cluster_client().member_remove(*id).await?.take_header(),
        MembershipRequest::Promote { id } => etcd.cluster_client().member_promote(*id).await?.take_header(),
        _ => return Ok(None),
    };
    Ok(Some((header, ResponseBody::Membership(MembershipResponse::default()))))
}

async fn alarm(etcd: &Client, request: &AlarmRequest) -> Result<HeaderAndBody, Error> {
    let action = match request.action {
        AlarmAction::List => etcd_client::AlarmAction::Get,
        AlarmAction::Raise => etcd_client::AlarmAction::Activate,
        AlarmAction::Disarm => etcd_client::AlarmAction::Deactivate,
    };
    let kind = match request.alarm.kind {
        AlarmKind::Any => AlarmType::None,
        AlarmKind::NoSpace => AlarmType::Nospace,
        AlarmKind::Corrupt => AlarmType::Corrupt,
    };
    let mut options = AlarmOptions::new();
    options.with_member(request.alarm.member_id);
    let mut response = etcd.maintenance_client().alarm(action, kind, Some(options)).await?;
    let alarms = response.alarms().iter().map(recorded_alarm).collect();
    Ok((response.take_header(), ResponseBody::Maintenance(MaintenanceResponse::Alarms(alarms))))
}

pub(super) fn recorded_alarm(raised: &etcd_client::AlarmMember) -> Alarm {
    let kind = match raised.alarm() {
        AlarmType::None => AlarmKind::Any,
        AlarmType::Nospace => AlarmKind::NoSpace,
        AlarmType::Corrupt => AlarmKind::Corrupt,
    };
    Alarm { member_id: raised.member_id(), kind }
}

/// A member rejects a watch within the stream, with a gRPC error as Go prints it. That becomes the error of the call.
async fn trial_watch(channel: &Channel, key: &Blob, range_end: &Blob) -> Result<HeaderAndBody, Error> {
    let watch = NewWatch { key: key.clone(), range_end: range_end.clone(), ..NewWatch::default() };
    let mut stream = WatchStream::open(&channel.transport, watch).await?;
    let response = stream.responses.receive().await?.ok_or_else(|| Status::unavailable("the stream ended without a response"))?;
    let response = response.map_err(|malformed| Status::internal(malformed.to_string()))?;
    let WatchBody::Cancelled { reason, .. } = response.body else { return Ok((response.header, ResponseBody::WatchCreated)) };
    Err(Status::unknown(etcd_texts().find(|text| reason.ends_with(text)).unwrap_or(&reason)).into())
}
