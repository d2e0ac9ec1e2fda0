//! Whether a response fits its request, for what reads page by page or acts on what it read.
//!
//! In a run, every response of a member is recorded, and the checks judge it. Here it is about the program itself: an endpoint that
//! is no etcd, or a broken one, must not lead it in a circle or make it act on keys that it did not ask for.

use ticketcd_history::Revision;
use ticketcd_history::request::{Range, RangeResponse, ResponseBody, ResponseOp, RevisionFilter, Sort, Txn, TxnOp, TxnResponse};

/// How a response does not fit its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidResponse {
    /// It is the response to a request of another kind, or has another number of parts.
    #[error("it belongs to another kind of request")]
    Kind,
    #[error("it has a key outside the requested range")]
    OutsideRange,
    /// Its keys are not in ascending order, so that a next page would not advance.
    #[error("its keys are not in ascending order")]
    Order,
    #[error("it has more keys than the limit of the request")]
    Limit,
    #[error("it announces more keys and contains none")]
    EmptyPage,
    /// Its keys and the number of keys that it states contradict each other, or the page before.
    #[error("its number of keys contradicts the keys")]
    Count,
    /// Its revision lies below the one that was asked for, or a key is newer than the response.
    #[error("its revision contradicts the request or the keys")]
    Revision,
    #[error("it still has a key whose deletion was acknowledged")]
    NotDeleted,
}

/// Whether a response with this revision in its header fits a range.
pub fn range(asked: &Range, revision: Revision, found: &RangeResponse) -> Result<(), InvalidResponse> {
    if revision < asked.revision {
        return Err(InvalidResponse::Revision);
    }
    let newest = if asked.revision > 0 { asked.revision } else { revision };
    for kv in &found.kvs {
        if !contains(asked, kv.key.as_bytes()) {
            return Err(InvalidResponse::OutsideRange);
        }
        if kv.mod_revision > newest || kv.create_revision > kv.mod_revision {
            return Err(InvalidResponse::Revision);
        }
    }
    if asked.sort == Sort::default() && !found.kvs.is_sorted_by(|left, right| left.key < right.key) {
        return Err(InvalidResponse::Order);
    }
    let keys = i64::try_from(found.kvs.len()).unwrap_or(i64::MAX);
    if asked.limit > 0 && keys > asked.limit {
        return Err(InvalidResponse::Limit);
    }
    if found.more && found.kvs.is_empty() {
        return Err(InvalidResponse::EmptyPage);
    }
    if found.count < 0 || (asked.revision_filter() == RevisionFilter::default() && found.count < keys) {
        return Err(InvalidResponse::Count);
    }
    Ok(())
}

/// etcd's three ranges: one key, from a key on, and half-open.
fn contains(asked: &Range, key: &[u8]) -> bool {
    let (first, end) = (asked.key.as_bytes(), asked.range_end.as_bytes());
    match end {
        [] => key == first,
        [0] => key >= first,
        end => key >= first && key < end,
    }
}

/// Whether a response with this revision in its header fits a transaction: as many parts as the branch has operations, each of its
/// operation's kind.
pub fn txn(asked: &Txn, revision: Revision, succeeded: bool, responses: &[TxnResponse]) -> Result<(), InvalidResponse> {
    let branch = asked.branch(succeeded);
    if branch.len() != responses.len() {
        return Err(InvalidResponse::Kind);
    }
    branch.iter().zip(responses).try_for_each(|(operation, response)| match (operation, &response.body) {
        (TxnOp::Range(asked), ResponseOp::Range(found)) => range(asked, revision, found),
        (TxnOp::Put(_), ResponseOp::Put { .. }) | (TxnOp::Delete(_), ResponseOp::Delete { .. }) => Ok(()),
        (TxnOp::Txn(asked), ResponseOp::Txn { succeeded, responses }) => txn(asked, revision, *succeeded, responses),
        _ => Err(InvalidResponse::Kind),
    })
}

/// The keys of a response to a range.
pub fn range_response(asked: &Range, revision: Revision, body: ResponseBody) -> Result<RangeResponse, InvalidResponse> {
    let ResponseBody::Range(found) = body else { return Err(InvalidResponse::Kind) };
    range(asked, revision, &found).map(|()| found)
}

/// The pages of one range at one revision: together they have as many keys as the first of them states, so that they end.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pages {
    /// Keys that are still to come; none before the first page.
    left: Option<i64>,
}

impl Pages {
    /// Takes note of the next page.
    ///
    /// # Errors
    /// When it has more keys than are left.
    pub fn take(&mut self, page: &RangeResponse) -> Result<(), InvalidResponse> {
        let keys = i64::try_from(page.kvs.len()).unwrap_or(i64::MAX);
        let left =
            self.left.unwrap_or(page.count).checked_sub(keys).filter(|left| *left >= i64::from(page.more)).ok_or(InvalidResponse::Count)?;
        self.left = Some(left);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::request::{KeyValue, Put};

    use super::*;

    fn kv(key: &str, mod_revision: Revision) -> KeyValue {
        KeyValue { key: key.into(), create_revision: 1, mod_revision, ..KeyValue::default() }
    }

    fn found(keys: &[&str], more: bool, count: i64) -> RangeResponse {
        RangeResponse { kvs: keys.iter().map(|key| kv(key, 2)).collect(), more, count }
    }

    fn asked(limit: i64) -> Range {
        Range { key: "p/a".into(), range_end: "p/z".into(), limit, ..Range::default() }
    }

    #[test]
    fn a_page_is_within_its_range_in_order_and_within_its_limit() {
        assert_eq!(range(&asked(2), 5, &found(&["p/a", "p/b"], true, 9)), Ok(()));
        assert_eq!(range(&asked(2), 5, &found(&[], false, 0)), Ok(()));
        assert_eq!(range(&asked(2), 5, &found(&["p/a", "p/z"], false, 2)), Err(InvalidResponse::OutsideRange));
        assert_eq!(range(&asked(2), 5, &found(&["o"], false, 1)), Err(InvalidResponse::OutsideRange));
        assert_eq!(range(&asked(2), 5, &found(&["p/b", "p/a"], false, 2)), Err(InvalidResponse::Order));
        assert_eq!(range(&asked(2), 5, &found(&["p/b", "p/b"], false, 2)), Err(InvalidResponse::Order));
        assert_eq!(range(&asked(1), 5, &found(&["p/a", "p/b"], false, 2)), Err(InvalidResponse::Limit));
        assert_eq!(range(&asked(1), 5, &found(&[], true, 2)), Err(InvalidResponse::EmptyPage));
        assert_eq!(range(&asked(0), 5, &found(&["p/a", "p/b"], false, 1)), Err(InvalidResponse::Count));
        assert_eq!(range(&asked(0), 5, &found(&[], false, -1)), Err(InvalidResponse::Count));
    }

    #[test]
    fn one_key_is_that_key_and_an_open_range_has_no_end() {
        let one = Range { key: "a".into(), ..Range::default() };
        assert_eq!(range(&one, 5, &found(&["a"], false, 1)), Ok(()));
        assert_eq!(range(&one, 5, &found(&["aa"], false, 1)), Err(InvalidResponse::OutsideRange));
        let open = Range { key: "b".into(), range_end: "\0".into(), ..Range::default() };
        assert_eq!(range(&open, 5, &found(&["b", "zz"], false, 2)), Ok(()));
        assert_eq!(range(&open, 5, &found(&["a"], false, 1)), Err(InvalidResponse::OutsideRange));
    }

    #[test]
    fn no_key_is_newer_than_the_response_and_no_response_older_than_the_request() {
        assert_eq!(range(&asked(0), 1, &found(&["p/a"], false, 1)), Err(InvalidResponse::Revision));
        let at = |revision| Range { revision, ..asked(0) };
        assert_eq!(range(&at(6), 5, &found(&[], false, 0)), Err(InvalidResponse::Revision));
        assert_eq!(range(&at(1), 5, &found(&["p/a"], false, 1)), Err(InvalidResponse::Revision));
        assert_eq!(range(&at(2), 5, &found(&["p/a"], false, 1)), Ok(()));
    }

    #[test]
    fn a_transaction_has_a_response_for_each_operation() {
        let asked = Txn { success: vec![TxnOp::Put(Put::default())], failure: vec![TxnOp::Range(asked(0))], ..Txn::default() };
        let put = || TxnResponse { revision: 5, body: ResponseOp::Put { prev_kv: None } };
        let read = |keys: &[&str]| TxnResponse { revision: 5, body: ResponseOp::Range(found(keys, false, 1)) };
        assert_eq!(txn(&asked, 5, true, &[put()]), Ok(()));
        assert_eq!(txn(&asked, 5, true, &[]), Err(InvalidResponse::Kind));
        assert_eq!(txn(&asked, 5, false, &[put()]), Err(InvalidResponse::Kind));
        assert_eq!(txn(&asked, 5, false, &[read(&["p/a"])]), Ok(()));
        assert_eq!(txn(&asked, 5, false, &[read(&["q"])]), Err(InvalidResponse::OutsideRange));
    }

    #[test]
    fn pages_end_with_the_number_of_keys_that_the_first_states() {
        let mut pages = Pages::default();
        assert_eq!(pages.take(&found(&["a", "b"], true, 3)), Ok(()));
        assert_eq!(pages.take(&found(&["c"], false, 1)), Ok(()));
        assert_eq!(pages.take(&found(&["d"], false, 1)), Err(InvalidResponse::Count));
        assert_eq!(Pages::default().take(&found(&["a", "b"], true, 2)), Err(InvalidResponse::Count), "more than none");
    }
}
