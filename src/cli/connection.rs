//! An existing cluster: the flags that name it, how long a command may take there, and access to its shop. The environment variables of
//! `etcdctl` are read too.

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use clap::ValueHint;
use clap::builder::BoolishValueParser;
use itertools::Itertools;
use ticketcd_base::settings::units::{Bound, Span};
use ticketcd_client::etcd::errors::is_refusal;
use ticketcd_client::etcd::quota::{Account, UnknownQuota};
use ticketcd_client::etcd::{Client, ClientError, Endpoint, RecordingClient, Security, variables};
use ticketcd_client::record::Sink;
use ticketcd_client::space::Plan;
use ticketcd_history::MemberIndex;
use ticketcd_history::request::Range;
use ticketcd_model::Keyspace;
use ticketcd_shop::dataset::unfinished;
use ticketcd_shop::shop::queries::names::{has_shop, names_of, nearest_name};
use ticketcd_shop::shop::queries::{Named, QueryError};
use ticketcd_testbed::testbed::external::{External, leftovers, password};
use tokio::time::{Instant, timeout_at};

use super::{Failure, note_wrapped};

/// Time limit for the whole command [default: 2m, or 1h for `dataset`]
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Connections to each member.
const CHANNELS: u16 = 1;
/// The longest time of a command, unless `--command-timeout` sets it.
pub(super) const COMMAND_TIMEOUT: Span = Span::seconds(120);
/// How long a request may take: longer than etcd itself waits for an election.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Most names that are listed when no name is similar to the given one.
const NAMES_MAX: u8 = 12;

/// The flags of `etcdctl` for TLS. Those that it calls insecure may have a value, and their variables do.
#[derive(Default, clap::Args)]
pub(super) struct TlsFlags {
    /// CA certificate that signed the members' certificates (PEM)
    #[arg(long, env = "ETCDCTL_CACERT", value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(super) cacert: Option<PathBuf>,
    /// Client certificate (PEM). Requires --key
    #[arg(long, env = "ETCDCTL_CERT", value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(super) cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM)
    #[arg(long, env = "ETCDCTL_KEY", value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(super) key: Option<PathBuf>,
    /// Host name to expect in the members' certificates [default: the endpoint's host]
    #[arg(long, value_name = "NAME")]
    pub(super) server_name: Option<String>,
    /// Do not verify the members' certificates. Use this only for testing
    #[arg(
        long = "insecure-skip-tls-verify", env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY", value_parser = BoolishValueParser::new(),
        num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL"
    )]
    pub(super) skip_tls_verify: Option<bool>,
    /// Use plain HTTP for endpoints without a scheme, unless you pass certificates [default: true]
    #[arg(
        long = "insecure-transport", env = "ETCDCTL_INSECURE_TRANSPORT", value_parser = BoolishValueParser::new(),
        num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL"
    )]
    pub(super) transport: Option<bool>,
}

#[derive(clap::Args)]
#[command(next_help_heading = "Connection")]
pub(super) struct Connection {
    /// Client URLs, separated by commas. Each is host:port, https://host:port or unix:PATH
    #[arg(long, env = "ETCDCTL_ENDPOINTS", value_delimiter = ',', default_value = "127.0.0.1:2379")]
    endpoints: Vec<String>,

    /// Key prefix of the shop. Nothing outside it is written. Pass an empty prefix for a shop that has none, which
    /// ticketcd then cannot remove
    #[arg(long, default_value = "ticketcd/")]
    prefix: String,

    #[command(flatten)]
    tls: TlsFlags,

    /// etcd user, as NAME or NAME:PASSWORD. If you leave out the password, it is read from ETCDCTL_PASSWORD or --password-file
    #[arg(long, id = "etcd_user", env = "ETCDCTL_USER", hide_env_values = true, value_name = "USER")]
    user: Option<String>,

    /// File that contains the user's password on its first line
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    password_file: Option<PathBuf>,

    /// Time limit for the whole command [default: 2m, or 1h for `dataset`]
    #[arg(long, value_name = "TIME")]
    command_timeout: Option<Span>,
}

impl Connection {
    /// When the command ends at the latest, from now on.
    pub(super) fn deadline(&self, default: Span) -> Deadline {
        let limit = self.limit(default);
        Deadline { at: Instant::now() + limit.0, limit }
    }

    /// The longest time of the command.
    pub(super) fn limit(&self, default: Span) -> Span {
        self.command_timeout.unwrap_or(default)
    }

    /// The shop's keys. An empty prefix is only ever an explicit one: the shop has the keys of the original TickETCD project then.
    pub(super) fn keyspace(&self) -> Keyspace {
        Keyspace::new(self.prefix.as_str())
    }

    /// `etcdctl` with the flags that reach this cluster. The password is left out, so `etcdctl` asks for it.
    pub(super) fn etcdctl(&self) -> String {
        let cluster = External {
            endpoints: self.endpoints.clone(),
            cacert: self.tls.cacert.clone(),
            cert: self.tls.cert.clone(),
            key: self.tls.key.clone(),
            insecure_skip_tls_verify: self.tls.skip_tls_verify == Some(true),
            user: self.user.as_deref().map(|user| user.split_once(':').map_or(user, |(name, _)| name).to_owned()),
            ..External::default()
        };
        cluster.etcdctl()
    }

    /// A client of each responding member; at least one.
    pub(super) async fn connect(&self) -> Result<Vec<Client>, Failure> {
        let security = self.security()?;
        let endpoints = Endpoint::list(&self.endpoints, security.uses_tls() || self.tls.transport == Some(false));
        let endpoints = endpoints.map_err(Failure::usage)?;
        let mut clients = Vec::new();
        let mut errors = Vec::new();
        for endpoint in &endpoints {
            match connect(endpoint, &security, &self.keyspace()).await {
                Ok(client) => clients.push(client),
                // No other member would let this user in.
                Err(error) if error.is_refusal() => return Err(Failure::NotCarriedOut(format!("{error}. Check --user and its password"))),
                Err(error) => errors.push(error.to_string()),
            }
        }
        let Some(first) = clients.first() else {
            leftovers::broken_at(&endpoints).iter().for_each(warn);
            return Err(Failure::NotCarriedOut(format!("no member is available: {}", errors.join("; "))));
        };
        // A member that refused the request has not shown which cluster it is of.
        let clusters = clients.iter().filter(|client| client.cluster_id() != 0).unique_by(|client| client.cluster_id());
        if let Some((one, other)) = clusters.map(Client::endpoint).next_tuple() {
            return Err(Failure::Usage(format!("{one} and {other} are members of different clusters: pass the endpoints of one")));
        }
        errors.iter().for_each(|error| warn(format!("continuing without one member: {error}")));
        leftovers::of_this_user(first, &self.prefix).await.iter().for_each(warn);
        Ok(clients)
    }

    /// The user's name and password.
    fn credentials(&self) -> Result<Option<(String, String)>, Failure> {
        match (self.user.as_deref(), self.password_file.as_deref()) {
            (None, None) => Ok(None),
            (None, Some(_)) => Err(Failure::usage("--password-file needs --user")),
            (Some(text), None) => user(text, variables::read(variables::PASSWORD)).map(Some),
            (Some(text), file) => {
                let name = text.split_once(':').map_or(text, |(name, _)| name);
                Ok(Some((name.to_owned(), password(name, file).map_err(Failure::usage)?)))
            }
        }
    }

    fn security(&self) -> Result<Security, Failure> {
        let security = Security {
            ca_certificate: self.tls.cacert.clone(),
            certificate: self.tls.cert.clone(),
            key: self.tls.key.clone(),
            skip_verification: self.tls.skip_tls_verify == Some(true),
            server_name: self.tls.server_name.clone(),
            user: self.credentials()?,
            readable: self.prefix.clone(),
            ..Security::default()
        };
        security.check().map_err(Failure::usage)?;
        Ok(security)
    }
}

/// Flags of commands that do something on an existing cluster, and print it.
#[derive(clap::Args)]
pub(super) struct Access {
    /// Output format
    #[arg(short = 'w', long, value_name = "FORMAT", value_parser = ["table", "json"], default_value = "table")]
    write_out: String,
    /// Print as JSON. This is the same as -w json. See docs/reference/shop.md for the format
    #[arg(long, conflicts_with = "write_out")]
    json: bool,
    #[command(flatten)]
    pub(super) connection: Connection,
}

impl Access {
    pub(super) fn is_json(&self) -> bool {
        self.json || self.write_out == "json"
    }
}

/// When a command ends at the latest.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline {
    at: Instant,
    limit: Span,
}

impl Deadline {
    /// Does a part of the command.
    ///
    /// # Errors
    /// When the time is up; also those of the work.
    pub(super) async fn bound<T>(self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        let late = || format!("the command did not end within {}; allow more time with --command-timeout", self.limit);
        self.reached_by(work).await.ok_or_else(|| Failure::NotCarriedOut(late()))?
    }

    /// What the work comes to; `None` when the time is up.
    pub(super) async fn reached_by<T>(self, work: impl Future<Output = T>) -> Option<T> {
        timeout_at(self.at, work).await.ok()
    }
}

fn warn(warning: impl Display) {
    note_wrapped(&format!("ticketcd: warning: {warning}"));
}

/// The flag of the commands that write to an existing cluster.
#[derive(clap::Args)]
pub(super) struct NamedQuota {
    /// The members' database quota, such as 8GiB. It is required if a member's quota cannot be read [default: what the members report]
    #[arg(long = "quota", id = "quota", value_name = "SIZE", value_parser = quota_bytes)]
    pub(super) bytes: Option<u64>,
}

fn quota_bytes(text: &str) -> Result<u64, String> {
    match text.parse() {
        Ok(Bound::Size(bytes) | Bound::Number(bytes)) if bytes >= 1.0 => Ok(bytes as u64),
        _ => Err("write the members' --quota-backend-bytes, such as 8GiB".to_owned()),
    }
}

/// Opens the account that a command's writes and deletions draw on, and warns of the members that it cannot protect.
pub(super) async fn open_account(clients: &[Client], quota: &NamedQuota, plan: Plan) -> Result<Account, Failure> {
    let account = Account::open(clients, quota.bytes, plan).await;
    admit(account, Account::require_quota)
}

fn admit(account: Account, requirement: fn(&Account) -> Result<(), UnknownQuota>) -> Result<Account, Failure> {
    requirement(&account).map_err(Failure::usage)?;
    account.unprotected().iter().for_each(warn);
    Ok(account)
}

/// A client of a member that responds. It is asked for what every user of the shop may read: its status is for `root` only in some
/// releases. Whether the user may read the shop is for the command to find out, with a request that needs it.
async fn connect(endpoint: &Endpoint, security: &Security, keys: &Keyspace) -> Result<Client, ClientError> {
    let client = Client::connect(endpoint, security, CHANNELS).await?;
    let anything = Range { key: keys.meta("connection"), serializable: true, count_only: true, ..Range::default() };
    match client.range(&anything, RESPONSE_TIMEOUT).await {
        Err(error) if !error.is_refusal() => Err(error),
        _ => Ok(client),
    }
}

fn user(text: &str, password: Option<String>) -> Result<(String, String), Failure> {
    match (text.split_once(':'), password) {
        (Some((name, password)), _) => Ok((name.to_owned(), password.to_owned())),
        (None, Some(password)) => Ok((text.to_owned(), password)),
        (None, None) => Err(Failure::Usage(format!("no password for user {text}: set ETCDCTL_PASSWORD, or pass --password-file"))),
    }
}

/// A shop and a client of its cluster.
pub(super) struct ShopSession {
    pub(super) keys: Keyspace,
    pub(super) caller: RecordingClient,
    clients: Vec<Client>,
}

impl ShopSession {
    /// Connects to a cluster with at least one responding member. Warns about an incomplete dataset.
    pub(super) async fn begin(connection: &Connection) -> Result<Self, Failure> {
        let keys = connection.keyspace();
        let clients = connection.connect().await?;
        // A member that does not respond is to be reported before the time of the command is up.
        let timeout = REQUEST_TIMEOUT.min(connection.limit(COMMAND_TIMEOUT).0.mul_f64(0.2));
        let mut caller = RecordingClient::new(clients.clone(), MemberIndex(0), timeout, Sink::discarding());
        if let Some(unfinished) = unfinished(&keys, &mut caller).await {
            warn(unfinished);
        }
        Ok(Self { keys, caller, clients })
    }

    /// Makes the session's writes draw on an account, which has to be kept until the last of them.
    pub(super) async fn prepare_to_write(&self, quota: &NamedQuota) -> Result<Account, Failure> {
        let account = Account::open(&self.clients, quota.bytes, Plan::Finish).await;
        let account = admit(account, Account::require_quota_of_responding)?;
        account.pay_for(self.caller.sink());
        Ok(account)
    }

    /// Runs a query against one member after the other until one responds.
    pub(super) async fn ask<T>(
        &mut self,
        question: impl AsyncFn(&Keyspace, &mut RecordingClient) -> Result<T, QueryError>,
    ) -> Result<T, Failure> {
        let mut asked = 1;
        loop {
            match question(&self.keys, &mut self.caller).await {
                Err(QueryError::NoResponse(error)) if asked < self.clients.len() && !is_refusal(&error.code) => {
                    asked += 1;
                    self.caller.rotate();
                }
                outcome => return outcome.map_err(query_failure),
            }
        }
    }

    /// Fails because a name does not exist: with similar names, or because there is no shop.
    pub(super) async fn nothing_named<T>(&mut self, named: Named, name: &str) -> Result<T, Failure> {
        self.check_shop().await?;
        let nearest = self.ask(async |keys, caller| nearest_name(keys, caller, named, name).await).await?;
        let what = named.as_str();
        let next = match nearest {
            Some(nearest) => format!("did you mean {nearest:?}?"),
            None => {
                let names = self.ask(async |keys, caller| names_of(keys, caller, named, NAMES_MAX).await).await?;
                let more = if names.len() > NAMES_MAX.into() { ", …" } else { "" };
                format!("existing names: {}{more}", names.iter().take(NAMES_MAX.into()).join(", "))
            }
        };
        Err(Failure::Usage(format!("there is no {what} {name:?} under the prefix {:?}; {next}", self.keys.prefix())))
    }

    /// Fails when there is no shop under the prefix.
    pub(super) async fn check_shop(&mut self) -> Result<(), Failure> {
        if self.ask(async |keys, caller| has_shop(keys, caller).await).await? {
            return Ok(());
        }
        let next = "write one with `ticketcd dataset load`, or pass another prefix with --prefix";
        Err(Failure::NotCarriedOut(format!("there is no shop under the prefix {:?}: {next}", self.keys.prefix())))
    }
}

fn query_failure(error: QueryError) -> Failure {
    Failure::NotCarriedOut(match error {
        QueryError::NoResponse(ref call) if is_refusal(&call.code) => {
            format!("the cluster rejected the request: {error}. Pass a user with read permission with --user")
        }
        QueryError::NoResponse(_) => format!("no member responded: {error}. Is a majority of the members running?"),
        QueryError::Compacted { .. } => format!("{error}; try again"),
        QueryError::Json { .. } => format!("the keys under this prefix are not a shop's: {error}"),
        QueryError::InvalidResponse(_) => format!("{error}. Is this endpoint an etcd? Compare its response with etcdctl's"),
        QueryError::TooLarge => format!("{error}; ask for less, such as one event type"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_needs_a_password() {
        assert_eq!(user("root:a:b", None).unwrap(), ("root".to_owned(), "a:b".to_owned()));
        assert_eq!(user("root", Some("x".to_owned())).unwrap().1, "x");
        assert!(user("root", None).is_err());
    }
}
