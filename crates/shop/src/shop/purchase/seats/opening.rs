//! Opens the halls before a sale by seat, and closes them after it.
//!
//! A hall is one key for a ticket type, whatever its stock. It tells every reader that the ticket's counter does not include the seats
//! that are taken. Closing first stops the sale and counts those seats. It then subtracts them from the counters of the ticket and the
//! event, in the transaction that deletes the hall. The keys of the seats stay.
//!
//! Each step can be repeated, and the tickets add up after every one of them.

use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::request::{Compare, Relation, Request, Response, ResponseBody, Txn, TxnOp, TxnResponse};
use ticketcd_model::records::{EventRecord, HallRecord, Ticket};
use ticketcd_model::{Keyspace, ShopKey};

use crate::shop::purchase::each_event::{EventStep, for_each_event};
use crate::shop::purchase::stock::{ReadError, counted, found, record};
use crate::shop::purchase::strategy::StrategyError;
use crate::shop::purchase::write::{change, put_if_unchanged};
use crate::shop::{created, delete, get, json, put, scan};

/// Attempts at one request without a response, and at closing one hall.
const ATTEMPTS_MAX: u32 = 5;

#[derive(Debug, thiserror::Error)]
enum HallError {
    #[error(transparent)]
    NoResponse(#[from] CallError),
    #[error(transparent)]
    Unreadable(#[from] ReadError),
    #[error("other clients wrote its {0} tickets in each of {ATTEMPTS_MAX} attempts")]
    Contended(String),
}

#[derive(Clone, Copy)]
enum Step {
    Open,
    Close,
}

pub(in crate::shop::purchase) async fn open(keys: &Keyspace, caller: &mut RecordingClient, events: &[String]) -> Result<(), StrategyError> {
    for_each_event(caller, events, &(keys, Step::Open)).await
}

pub(in crate::shop::purchase) async fn close(
    keys: &Keyspace,
    caller: &mut RecordingClient,
    events: &[String],
) -> Result<(), StrategyError> {
    for_each_event(caller, events, &(keys, Step::Close)).await
}

impl EventStep for (&Keyspace, Step) {
    async fn take(&self, caller: &mut RecordingClient, event: &str) -> Result<(), StrategyError> {
        let (keys, step) = *self;
        for_event(keys, caller, event, step).await.map_err(|error| format!("event {event}: {error}").into())
    }
}

async fn for_event(keys: &Keyspace, caller: &mut RecordingClient, event: &str, step: Step) -> Result<(), HallError> {
    let tickets = Txn { success: vec![TxnOp::Range(scan(keys.tickets_of(event)))], ..Txn::default() };
    let responses = transact(caller, tickets).await?.unwrap_or_default();
    for ticket in found(responses.first().ok_or(ReadError::Shape)?)? {
        let Some(ShopKey::Ticket { kind, .. }) = keys.parse(ticket.key.as_bytes()) else { continue };
        match step {
            Step::Open => open_hall(keys, caller, event, kind).await?,
            Step::Close => close_hall(keys, caller, event, kind).await?,
        }
    }
    Ok(())
}

async fn open_hall(keys: &Keyspace, caller: &mut RecordingClient, event: &str, kind: &str) -> Result<(), HallError> {
    let open = put(keys.hall(event, kind), json(&HallRecord { is_open: true }));
    transact(caller, put_if_unchanged(vec![(open, 0)], Vec::new())).await.map(drop)
}

async fn close_hall(keys: &Keyspace, caller: &mut RecordingClient, event: &str, kind: &str) -> Result<(), HallError> {
    let (hall, ticket_key, event_key) = (keys.hall(event, kind), keys.ticket(event, kind), keys.event(event));
    let exists = || Compare { relation: Relation::Greater, ..created(hall.clone(), 0) };
    for _ in 0..ATTEMPTS_MAX {
        let stop = TxnOp::Put(put(hall.clone(), json(&HallRecord { is_open: false })));
        let reads = [keys.count_seats(event, kind), get(ticket_key.clone()), get(event_key.clone())].map(TxnOp::Range);
        let txn = Txn { compares: vec![exists()], success: [stop].into_iter().chain(reads).collect(), failure: Vec::new() };
        let Some(responses) = transact(caller, txn).await? else { return Ok(()) };
        let [_, taken, ticket, of_event] = responses.as_slice() else { return Err(ReadError::Shape.into()) };
        let only = |response| found(response)?.first().ok_or(ReadError::Shape);
        let (taken, mut ticket, mut of_event) =
            (counted(taken)?, record::<Ticket>(only(ticket)?)?, record::<EventRecord>(only(of_event)?)?);
        for counter in [&mut ticket.value.current_quantity, &mut of_event.value.current_quantity] {
            *counter = counter.saturating_sub(taken);
        }
        let mut txn = put_if_unchanged(vec![change(ticket_key.clone(), &mut ticket), change(event_key.clone(), &mut of_event)], Vec::new());
        txn.success.push(TxnOp::Delete(delete(get(hall.clone()))));
        if transact(caller, txn).await?.is_some() {
            return Ok(());
        }
    }
    Err(HallError::Contended(kind.to_owned()))
}

/// Sends a transaction until a member responds. Returns its responses, or `None` if a compare failed.
async fn transact(caller: &mut RecordingClient, txn: Txn) -> Result<Option<Vec<TxnResponse>>, HallError> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        match CallError::response(caller.call(Purpose::Settle, &[], Request::Txn(txn.clone())).await) {
            Ok(Response { body: ResponseBody::Txn { succeeded, responses }, .. }) => return Ok(succeeded.then_some(responses)),
            Ok(_) => return Err(ReadError::Shape.into()),
            Err(_) if attempts < ATTEMPTS_MAX => caller.rotate(),
            Err(error) => return Err(error.into()),
        }
    }
}
