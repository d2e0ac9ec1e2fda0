//! The shop's data: generating, writing, verifying and removing it.

mod clean;
mod delete;
mod generate;
mod grammar;
pub mod listing;
mod liveness;
mod load;
mod marker;
mod other_prefixes;
mod ownership;
mod revoke;
mod run_marker;
mod survey;
mod verify;
mod vocabulary;

pub use clean::{CleanUp, Removed, clean, delete_command};
pub use generate::{Catalogue, CatalogueEvent, CatalogueTicket, Dataset, Entry, Offer};
pub use load::{LoadOptions, Loaded, load};
pub use marker::unfinished;
pub use run_marker::Claim;
pub use survey::{Survey, has_revocable_lease};
pub use ticketcd_client::etcd::seeding::Target;
pub use verify::{Verified, verify};

use std::time::Duration;

use ticketcd_base::printable;
use ticketcd_client::etcd::errors::{Cause, is_refusal};
use ticketcd_client::etcd::{CallError, InvalidResponse, RecordingClient, fit, member_of_worker};
use ticketcd_client::space::{Cost, NearQuota};
use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::code::Code;
use ticketcd_history::quantity;
use ticketcd_history::request::{Range, RangeResponse, Request, Response};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How long a request is tried: several elections long.
pub const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// How far the work is, in keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Keys that are done.
    pub done: usize,
    pub total: usize,
}

/// Why a dataset could not be written, verified or removed. The text names the next step where there is one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DatasetError {
    /// A dataset of this size or shape cannot be made.
    #[error("{0}")]
    Unsuitable(String),
    #[error(
        "the prefix {prefix:?} has keys already ({keys} in total; {what}); nothing was changed. \
             Choose another prefix, or pass --force, which replaces the keys that ticketcd wrote and leaves all others. \
             With an empty prefix, it can replace none"
    )]
    NotEmpty { prefix: String, keys: i64, what: String },
    #[error(
        "the key {} has another value than the dataset gives it, and was left as it is; \
             the shop has been used, or written by another client. If ticketcd wrote the key, --force replaces it",
        printable::cell(key)
    )]
    Changed { key: String },
    /// Even a forced load overwrites no key that may belong to another application.
    #[error(
        "the dataset needs the key {}, which exists and may belong to another application. It was left as it is, so the dataset is \
             incomplete. Choose another prefix, or delete the key with `etcdctl del` if you are sure that nobody needs it",
        printable::cell(key)
    )]
    InTheWay { key: String },
    /// The marker that this load had written or found is gone.
    #[error(
        "the dataset was removed while it was written, by `ticketcd dataset clean` or another client; nothing was written after that. \
             Load it again"
    )]
    Removed,
    #[error(
        "a run is using the prefix {prefix:?} right now, so its keys were left alone. Wait until that run has ended, or choose another \
             prefix"
    )]
    Running { prefix: String },
    #[error(
        "the run under the prefix {prefix:?} has not recorded its end, and this store has no leases that could show whether it is still \
             going on. Nothing was removed. If you are sure that the run has ended, clean up that prefix with --yes, as in `ticketcd dataset clean --yes`"
    )]
    MayBeRunning { prefix: String },
    /// Removing needs a prefix, because an empty one is more likely an unset variable than a choice.
    #[error("a prefix is needed: without one, the clean-up would go through every key of the cluster")]
    NoPrefix,
    /// No member executed a request, though it was tried again.
    #[error("no member could {what}: {message}")]
    Unreachable {
        what: &'static str,
        /// The message of the last response.
        message: String,
    },
    #[error(
        "the response to the request to {what} does not fit the request: {invalid}. \
             Is this endpoint an etcd? Compare its response with etcdctl's"
    )]
    Malformed {
        what: &'static str,
        /// How it does not fit.
        invalid: InvalidResponse,
    },
    /// The store is not etcd, and does not implement a request.
    #[error("this store does not support the request to {what} ({message}): the shop needs etcd, or a store with all of its transactions")]
    Unsupported { what: &'static str, message: String },
    /// The database has reached its quota.
    #[error(
        "etcd's database is full, so that no member could {what}. Make room (raise --quota-backend-bytes, or remove keys, \
             compact and defragment), then `etcdctl alarm disarm`; the same command resumes"
    )]
    NoSpace { what: &'static str },
    /// The clean-up stopped, because each deletion adds a tombstone to the database.
    #[error("{}; the same command resumes", near_quota(.0, "deletions could raise the NOSPACE alarm, because each one adds a tombstone"))]
    NearQuota(NearQuota),
    /// The load stopped, because the database has grown by more than was planned.
    #[error("{}; the same command resumes", near_quota(.0, "writes would leave too little room for other clients and for removing the dataset"))]
    NoRoom(NearQuota),
    /// What was read back is not what was written.
    #[error(
        "{missing} keys are missing, {different} have another value, {unexpected} are not of the dataset; the first is {}",
        printable::cell(first)
    )]
    Mismatch {
        /// Keys that are not there.
        missing: usize,
        /// Keys with another value.
        different: usize,
        /// Keys that are there but not of the dataset.
        unexpected: usize,
        /// The first such key, and what is wrong with it.
        first: String,
    },
    /// It was stopped. The next start resumes the load.
    #[error("interrupted after {done} of {total} keys; the same command resumes")]
    Interrupted {
        /// Keys that are done.
        done: usize,
        total: usize,
    },
}

fn near_quota(member: &NearQuota, risk: &str) -> String {
    let name = printable::cell(&member.name);
    let size = format!("{} of its quota of {}", quantity::size(member.database_bytes), quantity::size(member.quota.0));
    if member.is_silent {
        format!(
            "{name} stopped responding when its database had {size}, and further {risk}. Bring that member back or remove it from the cluster"
        )
    } else {
        format!("the database of {name} has {size}, and further {risk}. Compact and defragment the cluster, or raise --quota-backend-bytes")
    }
}

/// The pause between attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// What a read is called in errors.
const READ: &str = "read";

struct Seeder {
    caller: RecordingClient,
    retry_timeout: Duration,
    stop: CancellationToken,
}

impl Seeder {
    /// The `worker`-th of those that share the work.
    fn new(target: &Target, worker: usize) -> Self {
        let member = member_of_worker(worker, &target.clients);
        let caller = RecordingClient::new(target.clients.clone(), member, target.timeout, target.sink.clone());
        Self { caller, retry_timeout: target.retry_timeout, stop: target.stop.clone() }
    }

    /// Makes a request that may be made twice: a read, or a write whose compare finds out.
    async fn request(&mut self, what: &'static str, request: &Request) -> Result<Response, DatasetError> {
        let response = self.request_unless(what, request, |_| false).await?;
        response.ok_or(DatasetError::Malformed { what, invalid: InvalidResponse::Kind })
    }

    /// The same, but returns `None` for an error that `is_expected`.
    async fn request_unless(
        &mut self,
        what: &'static str,
        request: &Request,
        is_expected: fn(&CallError) -> bool,
    ) -> Result<Option<Response>, DatasetError> {
        self.request_costing(what, request, Cost::of(request), is_expected).await
    }

    /// The same for a request whose cost the caller states.
    async fn request_costing(
        &mut self,
        what: &'static str,
        request: &Request,
        cost: Option<Cost>,
        is_expected: fn(&CallError) -> bool,
    ) -> Result<Option<Response>, DatasetError> {
        let deadline = Instant::now() + self.retry_timeout;
        loop {
            let outcome = self.caller.call_costing(Purpose::Seed, request.clone(), cost).await;
            let error = match CallError::response(outcome) {
                Ok(response) => return Ok(Some(response)),
                Err(error) if is_expected(&error) => return Ok(None),
                Err(error) => error,
            };
            if error.code == CallOutcome::NEAR_QUOTA
                && let Some(member) = self.caller.sink().guest().and_then(|guest| guest.wallet().fullest())
            {
                let is_clean_up = cost.is_some_and(|cost| !cost.stores);
                return Err(if is_clean_up { DatasetError::NearQuota(member) } else { DatasetError::NoRoom(member) });
            }
            // A write that was waiting for room was not sent. The caller knows how far the work has got.
            if error.code == Code::Unconfirmed.name() && self.stop.is_cancelled() {
                return Err(DatasetError::Interrupted { done: 0, total: 0 });
            }
            // Every member refuses writes until space is freed.
            if error.cause() == Some(Cause::NoSpace) {
                return Err(DatasetError::NoSpace { what });
            }
            if error.is_unsupported() {
                return Err(DatasetError::Unsupported { what, message: error.to_string() });
            }
            // Asking again changes neither who we are nor what we ask.
            if is_refusal(&error.code) || self.stop.is_cancelled() {
                return Err(DatasetError::Unreachable { what, message: error.to_string() });
            }
            if Instant::now() >= deadline {
                let next = "Check that the members are running and have disk space, and then try again";
                let message = format!("{error} (tried for {:?}). {next}", self.retry_timeout);
                return Err(DatasetError::Unreachable { what, message });
            }
            self.caller.rotate();
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Reads a range. Returns the header's revision too.
    async fn range(&mut self, range: Range) -> Result<(Revision, RangeResponse), DatasetError> {
        let response = self.request(READ, &Request::Range(range.clone())).await?;
        let found = fit::range_response(&range, response.revision, response.body);
        found.map(|found| (response.revision, found)).map_err(|invalid| DatasetError::Malformed { what: READ, invalid })
    }

    async fn close(self) {
        self.caller.close().await;
    }
}
