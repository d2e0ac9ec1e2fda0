//! The requests of etcd's KV and Watch services as protobuf (`rpc.proto`), written directly from the types of the history.
//!
//! The generated types own their bytes: filling them would copy every key and value of a purchase into an allocation of its own.

use bytes::Bytes;
use ticketcd_history::Blob;
use ticketcd_history::request::{Compare, CompareTarget, Delete, Put, Range, Relation, SortOrder, SortTarget, Txn, TxnOp};

use crate::protobuf::{Encode, Fields};
use crate::transport::MESSAGE_PREFIX_BYTES;
use crate::watch::{NewWatch, WatchRequest};

/// Room for a purchase.
const USUAL_BYTES: usize = 1024;

/// A request as an uncompressed gRPC message.
pub(super) fn message(request: &impl Encode) -> Bytes {
    let mut fields = Fields(Vec::with_capacity(USUAL_BYTES));
    fields.0.extend([0; MESSAGE_PREFIX_BYTES]);
    request.encode(&mut fields);
    let Fields(mut message) = fields;
    // etcd rejects a request of 4 GiB by its length alone.
    let length = u32::try_from(message.len() - MESSAGE_PREFIX_BYTES).unwrap_or(u32::MAX);
    message[1..MESSAGE_PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    message.into()
}

impl Encode for Range {
    fn encode(&self, fields: &mut Fields) {
        let sort_order = match self.sort.order {
            SortOrder::None => 0,
            SortOrder::Ascend => 1,
            SortOrder::Descend => 2,
        };
        let sort_target = match self.sort.target {
            SortTarget::Key => 0,
            SortTarget::Version => 1,
            SortTarget::CreateRevision => 2,
            SortTarget::ModRevision => 3,
            SortTarget::Value => 4,
        };
        fields.bytes(1, &self.key);
        fields.bytes(2, &self.range_end);
        fields.number(3, self.limit);
        fields.number(4, self.revision);
        fields.number(5, sort_order);
        fields.number(6, sort_target);
        fields.number(7, self.serializable);
        fields.number(8, self.keys_only);
        fields.number(9, self.count_only);
        if let Some(filter) = &self.filter {
            fields.number(10, filter.min_mod);
            fields.number(11, filter.max_mod);
            fields.number(12, filter.min_create);
            fields.number(13, filter.max_create);
        }
    }
}

impl Encode for Put {
    fn encode(&self, fields: &mut Fields) {
        fields.bytes(1, &self.key);
        fields.bytes(2, &self.value);
        fields.number(3, self.lease);
        fields.number(4, self.prev_kv);
        fields.number(5, self.ignore_value);
        fields.number(6, self.ignore_lease);
    }
}

impl Encode for Delete {
    fn encode(&self, fields: &mut Fields) {
        fields.bytes(1, &self.key);
        fields.bytes(2, &self.range_end);
        fields.number(3, self.prev_kv);
    }
}

impl Encode for Txn {
    fn encode(&self, fields: &mut Fields) {
        self.compares.iter().for_each(|compare| fields.message(1, compare));
        self.success.iter().for_each(|operation| fields.message(2, operation));
        self.failure.iter().for_each(|operation| fields.message(3, operation));
    }
}

impl Encode for TxnOp {
    fn encode(&self, fields: &mut Fields) {
        match self {
            Self::Range(range) => fields.message(1, range),
            Self::Put(put) => fields.message(2, put),
            Self::Delete(delete) => fields.message(3, delete),
            Self::Txn(nested) => fields.message(4, &**nested),
        }
    }
}

impl Encode for Compare {
    fn encode(&self, fields: &mut Fields) {
        let result = match self.relation {
            Relation::Equal => 0,
            Relation::Greater => 1,
            Relation::Less => 2,
            Relation::NotEqual => 3,
        };
        let target = match self.target {
            CompareTarget::Version(_) => 0,
            CompareTarget::CreateRevision(_) => 1,
            CompareTarget::ModRevision(_) => 2,
            CompareTarget::Value(_) => 3,
            CompareTarget::Lease(_) => 4,
        };
        fields.number(1, result);
        fields.number(2, target);
        fields.bytes(3, &self.key);
        match &self.target {
            CompareTarget::Version(version) => fields.oneof_number(4, *version),
            CompareTarget::CreateRevision(revision) => fields.oneof_number(5, *revision),
            CompareTarget::ModRevision(revision) => fields.oneof_number(6, *revision),
            CompareTarget::Value(value) => fields.oneof_bytes(7, value),
            CompareTarget::Lease(lease) => fields.oneof_number(8, *lease),
        }
        fields.bytes(64, &self.range_end);
    }
}

impl Encode for WatchRequest {
    fn encode(&self, fields: &mut Fields) {
        match self {
            Self::Create(watch) => fields.message(1, watch),
            Self::Cancel { id } => fields.message(2, &WatchId(*id)),
            Self::Progress => fields.oneof_bytes(3, &Blob::default()),
        }
    }
}

/// The request that cancels a watch.
struct WatchId(i64);

impl Encode for WatchId {
    fn encode(&self, fields: &mut Fields) {
        fields.number(1, self.0);
    }
}

impl Encode for NewWatch {
    fn encode(&self, fields: &mut Fields) {
        let no_put = self.options.no_put.then_some(0);
        let no_delete = self.options.no_delete.then_some(1);
        let packed_filters: Vec<u8> = no_put.into_iter().chain(no_delete).collect();
        fields.bytes(1, &self.key);
        fields.bytes(2, &self.range_end);
        fields.number(3, self.start_revision);
        fields.number(4, self.options.progress);
        fields.bytes(5, &packed_filters.into());
        fields.number(6, self.options.previous);
        fields.number(7, self.id);
        fields.number(8, self.options.fragment);
    }
}

#[cfg(test)]
mod tests {
    use etcd_client::proto::PbTxnRequest;
    use etcd_client::{self as library, Compare as PbCompare, CompareOp, DeleteOptions, GetOptions, PutOptions};
    use prost::Message as _;
    use ticketcd_history::request::{RevisionFilter, Sort};

    use super::*;

    #[track_caller]
    fn assert_same(ours: &Txn, theirs: library::Txn) {
        let expected = PbTxnRequest::from(theirs).encode_to_vec();
        assert_eq!(message(ours), [&[0], &(expected.len() as u32).to_be_bytes()[..], &expected].concat());
    }

    #[track_caller]
    fn assert_same_operation(ours: TxnOp, theirs: library::TxnOp) {
        let nested = Txn { failure: vec![ours], ..Txn::default() };
        let ours = Txn { success: vec![TxnOp::Txn(Box::new(nested))], ..Txn::default() };
        assert_same(&ours, library::Txn::new().and_then([library::TxnOp::txn(library::Txn::new().or_else([theirs]))]));
    }

    #[test]
    fn compares_are_encoded_as_by_etcd_client() {
        for (relation, target, theirs) in [
            (Relation::Equal, CompareTarget::Version(0), PbCompare::version("a", CompareOp::Equal, 0)),
            (Relation::Greater, CompareTarget::CreateRevision(128), PbCompare::create_revision("a", CompareOp::Greater, 128)),
            (Relation::Less, CompareTarget::ModRevision(127), PbCompare::mod_revision("a", CompareOp::Less, 127)),
            (Relation::NotEqual, CompareTarget::Value("".into()), PbCompare::value("a", CompareOp::NotEqual, "")),
            (Relation::Equal, CompareTarget::Lease(-1), PbCompare::lease("a", CompareOp::Equal, -1)),
        ] {
            let compare = Compare { key: "a".into(), range_end: "b".into(), target, relation };
            assert_same(&Txn { compares: vec![compare], ..Txn::default() }, library::Txn::new().when([theirs.with_range("b")]));
        }
    }

    #[test]
    fn ranges_are_encoded_as_by_etcd_client() {
        let plain = Range::default;
        let options = GetOptions::new;
        let sorted = |target, order| Range { sort: Sort { order, target }, ..plain() };
        let filter = Some(Box::new(RevisionFilter { min_mod: 1, max_mod: 2, min_create: 3, max_create: 4 }));
        let filtered = options().with_min_mod_revision(1).with_max_mod_revision(2).with_min_create_revision(3).with_max_create_revision(4);
        for (ours, theirs) in [
            (Range { range_end: "b".into(), limit: 1, revision: -2, ..plain() }, options().with_range("b").with_limit(1).with_revision(-2)),
            (Range { serializable: true, ..plain() }, options().with_serializable()),
            (Range { keys_only: true, ..plain() }, options().with_keys_only()),
            (Range { count_only: true, ..plain() }, options().with_count_only()),
            (Range { filter, ..plain() }, filtered),
            (
                sorted(SortTarget::Version, SortOrder::Descend),
                options().with_sort(library::SortTarget::Version, library::SortOrder::Descend),
            ),
            (sorted(SortTarget::Value, SortOrder::Ascend), options().with_sort(library::SortTarget::Value, library::SortOrder::Ascend)),
            (sorted(SortTarget::ModRevision, SortOrder::None), options().with_sort(library::SortTarget::Mod, library::SortOrder::None)),
        ] {
            assert_same_operation(TxnOp::Range(Range { key: "a".into(), ..ours }), library::TxnOp::get("a", Some(theirs)));
        }
    }

    #[test]
    fn writes_are_encoded_as_by_etcd_client() {
        let value = [b'v'; 20_000];
        let plain = || Put { key: "a".into(), value: value.into(), ..Put::default() };
        for (ours, theirs) in [
            (Put { lease: 7, prev_kv: true, ..plain() }, PutOptions::new().with_lease(7).with_prev_key()),
            (Put { ignore_value: true, ..plain() }, PutOptions::new().with_ignore_value()),
            (Put { ignore_lease: true, ..plain() }, PutOptions::new().with_ignore_lease()),
        ] {
            assert_same_operation(TxnOp::Put(ours), library::TxnOp::put("a", value, Some(theirs)));
        }
        let delete = Delete { key: "a".into(), range_end: "b".into(), prev_kv: true };
        assert_same_operation(
            TxnOp::Delete(delete),
            library::TxnOp::delete("a", Some(DeleteOptions::new().with_range("b").with_prev_key())),
        );
    }
}
