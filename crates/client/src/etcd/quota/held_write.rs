//! A write that the account does not allow at once, and the empty writes that free the room of those without a response.

use std::sync::Arc;
use std::time::Duration;

use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::code::Code;
use ticketcd_history::request::{Delete, Request, Txn, TxnOp};
use ticketcd_history::{MemberIndex, Revision};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::etcd::{Client, ask_all, member_at};
use crate::record::Guest;
use crate::space::{COMMIT_INTERVAL_MAX, Cost, NoRoom, Payment, Reservation, Wallet};

/// How long a write that is not part of the load waits for the earlier ones to be committed.
const UNMEASURED_PATIENCE: Duration = COMMIT_INTERVAL_MAX.saturating_add(Duration::from_secs(5));
const EMPTY_WRITE_TIMEOUT: Duration = Duration::from_secs(2);
const EMPTY_WRITE_PAUSE: Duration = Duration::from_millis(200);

pub(in crate::etcd) struct HeldWrite {
    pub(in crate::etcd) member: MemberIndex,
    pub(in crate::etcd) purpose: Purpose,
    pub(in crate::etcd) cost: Cost,
    /// The timeout of its request.
    pub(in crate::etcd) timeout: Duration,
}

impl HeldWrite {
    /// Waits until the write may be sent, and charges it.
    ///
    /// # Errors
    /// The outcome of a write that may not be sent.
    pub(in crate::etcd) async fn await_room(
        self,
        wallet: &Arc<Wallet>,
        operation: Option<&mut Reservation>,
        interrupted: &CancellationToken,
    ) -> Result<Payment, CallOutcome> {
        let paid = match self.purpose {
            // After Ctrl-C the seeding ends, but the writes that finish a run are still needed.
            Purpose::Seed => {
                let paying = wallet.pay(self.member, self.cost, operation, UNMEASURED_PATIENCE);
                interrupted.run_until_cancelled(paying).await.unwrap_or(Err(NoRoom::Unconfirmed))
            }
            Purpose::Settle | Purpose::Barrier => wallet.pay(self.member, self.cost, operation, UNMEASURED_PATIENCE).await,
            _ => {
                wallet.note_delay();
                wallet.pay(self.member, self.cost, operation, self.timeout).await
            }
        };
        paid.map_err(|reason| {
            let code = match reason {
                NoRoom::NearQuota => Code::NearQuota,
                NoRoom::Unconfirmed => Code::Unconfirmed,
            };
            CallOutcome::Refused { code: code.name().to_owned(), message: reason.to_string() }
        })
    }
}

/// A write without a response stays on the account until a later one is applied. If such writes leave no room for a later one, this
/// sends empty writes in the background until they are overtaken. `clients` are in the order of the members.
pub(in crate::etcd) fn overtake_lost_writes(guest: &Guest, clients: &[Client]) {
    let mut overtaker = guest.overtaker.lock();
    if overtaker.as_ref().is_some_and(|task| !task.is_finished()) || !needs_overtaking(guest.wallet(), clients.len()) {
        return;
    }
    let task = tokio::spawn(overtake(Arc::clone(guest.wallet()), clients.to_vec()));
    *overtaker = Some(AbortOnDropHandle::new(task));
}

fn needs_overtaking(wallet: &Wallet, members: usize) -> bool {
    (0..members).any(|position| wallet.needs_overtaking(member_at(position)))
}

/// Each member has its own loop, so that a paused one does not delay the others.
async fn overtake(wallet: Arc<Wallet>, clients: Vec<Client>) {
    let members = clients.len();
    let through_member = |member: MemberIndex, client: Client| {
        let wallet = Arc::clone(&wallet);
        async move {
            while needs_overtaking(&wallet, members) {
                if wallet.needs_overtaking(member) {
                    write_nothing(&wallet, member, &client).await;
                }
                sleep(EMPTY_WRITE_PAUSE).await;
            }
        }
    };
    // A member's loop may have ended just before more writes were lost.
    while needs_overtaking(&wallet, members) {
        ask_all(&clients, through_member).await;
    }
}

/// Sends a transaction that goes through Raft like any write, but whose compare can never hold.
async fn write_nothing(wallet: &Arc<Wallet>, member: MemberIndex, client: &Client) {
    let key = client.probe_key();
    let delete = TxnOp::Delete(Delete { key: key.clone(), ..Delete::default() });
    let request = Request::Txn(Txn::change(&key, Revision::MAX, delete));
    let payment = wallet.pay_nothing(member);
    let outcome = client.call(&request, EMPTY_WRITE_TIMEOUT).await;
    payment.settle(&request, &outcome);
}
