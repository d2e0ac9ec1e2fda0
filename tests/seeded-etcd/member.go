package main

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/embed"
)

// The header bugs leave Status and Range alone, because health checks use them.
var memberBugs = []bug{
	{"header-member-id", "A Txn header has the id of no member", 20, txnHeader(func(h *pb.ResponseHeader) { h.MemberId++ })},
	{"header-cluster-id", "A Txn header has another cluster id", 20, txnHeader(func(h *pb.ResponseHeader) { h.ClusterId++ })},
	{"header-term-back", "The raft term in a Txn header goes back", 20, txnHeader(func(h *pb.ResponseHeader) { h.RaftTerm-- })},
	{"header-txn-revision", "A Txn header has the next revision", 20, txnHeader(func(h *pb.ResponseHeader) { h.Revision++ })},
	{"header-put-revision", "A Put header has the previous revision", 10, response(func(_ *pb.PutRequest, r *pb.PutResponse) { r.Header.Revision-- })},
	{"hash-kv-differs", "HashKV differs between members with equal data", always, response(func(_ *pb.HashKVRequest, r *pb.HashKVResponse) {
		r.Hash ^= uint32(r.Header.MemberId)
	})},
	{"user-get-fails", "UserGet fails for a user that exists", always, reject(rpctypes.ErrGRPCUserNotFound, func(*pb.AuthUserGetRequest) bool { return true })},
	{"promote-refused", "A learner can never be promoted", always, reject(rpctypes.ErrGRPCMemberNotEnoughStarted, func(*pb.MemberPromoteRequest) bool { return true })},
	{"sort-target-panics", "A Range with an unknown sort target crashes the member", always, reject(nil, func(q *pb.RangeRequest) bool {
		if _, known := pb.RangeRequest_SortTarget_name[int32(q.SortTarget)]; !known {
			panic("unknown sort target")
		}
		return false
	})},
	{"no-fsync", "Writes are acknowledged without fsync", always, effect{configure: func(s *seed, cfg *embed.Config) {
		cfg.UnsafeNoFsync = true
		s.acted()
	}}},
}

func txnHeader(edit func(*pb.ResponseHeader)) effect {
	return response(func(_ *pb.TxnRequest, r *pb.TxnResponse) { edit(r.Header) })
}
