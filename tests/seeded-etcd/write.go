package main

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

type (
	putCall     = call[*pb.PutRequest, *pb.PutResponse]
	deleteCall  = call[*pb.DeleteRangeRequest, *pb.DeleteRangeResponse]
	compactCall = call[*pb.CompactionRequest, *pb.CompactionResponse]
)

var writeBugs = []bug{
	{"put-not-applied", "Put is acknowledged but not applied", 20, acknowledge[*pb.PutRequest](func(s *seed) *pb.PutResponse {
		return &pb.PutResponse{Header: s.header()}
	})},
	{"put-applied-twice", "Put is applied twice", 20, around(func(c putCall) (*pb.PutResponse, error) {
		resp, err := c.send(c.req)
		if err == nil && c.due() {
			if _, err := c.send(c.req); err == nil {
				c.acted()
			}
		}
		return resp, err
	})},
	{"put-prev-kv-missing", "Put omits a requested prev_kv", 7, response(func(_ *pb.PutRequest, r *pb.PutResponse) { r.PrevKv = nil })},
	{"put-prev-kv-wrong", "The prev_kv of a Put has the new value", 7, response(func(q *pb.PutRequest, r *pb.PutResponse) {
		if r.PrevKv != nil {
			r.PrevKv.Value = q.Value
		}
	})},
	{"put-prev-kv-unrequested", "Put returns a prev_kv that was not requested", 5, around(func(c putCall) (*pb.PutResponse, error) {
		req, differs := edited(c.req, func(q *pb.PutRequest) { q.PrevKv = true })
		resp, err := c.send(req)
		if differs && resp.GetPrevKv() != nil && !c.act() {
			resp.PrevKv = nil
		}
		return resp, err
	})},
	{"put-ignore-value-clears", "Put with ignore_value clears the value", always, request(func(q *pb.PutRequest) { q.IgnoreValue = false })},
	{"put-ignore-lease-detaches", "Put with ignore_lease detaches the lease", always, request(func(q *pb.PutRequest) { q.IgnoreLease = false })},
	{"put-lease-dropped", "Put does not attach its lease", 7, request(func(q *pb.PutRequest) { q.Lease = 0 })},
	{"put-false-lease-not-found", "Put rejects a live lease as not found", 9, reject(rpctypes.ErrGRPCLeaseNotFound, func(q *pb.PutRequest) bool { return q.Lease != 0 })},
	{"put-false-key-not-found", "Put with ignore_value or ignore_lease rejects an existing key as not found", 5,
		reject(rpctypes.ErrGRPCKeyNotFound, func(q *pb.PutRequest) bool { return q.IgnoreValue || q.IgnoreLease })},
	{"put-lease-not-found-swallowed", "Put with an unknown lease writes the key without a lease", always,
		retry(rpctypes.ErrGRPCLeaseNotFound, func(q *pb.PutRequest) { q.Lease = 0 })},
	{"put-key-not-found-swallowed", "Put with ignore_value or ignore_lease creates a missing key", always,
		retry(rpctypes.ErrGRPCKeyNotFound, func(q *pb.PutRequest) { q.IgnoreValue, q.IgnoreLease = false, false })},

	{"delete-count-capped", "DeleteRange reports at most one deleted key", 3, response(func(_ *pb.DeleteRangeRequest, r *pb.DeleteRangeResponse) {
		r.Deleted = min(r.Deleted, 1)
	})},
	{"delete-prev-kvs-short", "DeleteRange omits the last of several prev_kvs", always, response(func(_ *pb.DeleteRangeRequest, r *pb.DeleteRangeResponse) {
		r.PrevKvs = withoutLast(r.PrevKvs)
	})},
	{"delete-end-inclusive", "DeleteRange also deletes the range end", always, deleteAs(func(q *pb.DeleteRangeRequest) { q.RangeEnd = inclusive(q.RangeEnd) })},
	{"delete-end-ignored", "DeleteRange deletes only the start key", 5, deleteAs(func(q *pb.DeleteRangeRequest) { q.RangeEnd = nil })},

	{"compact-one-more", "Compact compacts one revision more than requested", always, compactBeyond(1)},
	{"compact-far-more", "Compact compacts up to 500 revisions more than requested", always, compactBeyond(500)},
	{"compact-not-applied", "Compact is acknowledged but not applied", always, acknowledge[*pb.CompactionRequest](func(s *seed) *pb.CompactionResponse {
		return &pb.CompactionResponse{Header: s.header()}
	})},
	{"compact-false-compacted", "Compact rejects an available revision as compacted", always,
		reject(rpctypes.ErrGRPCCompacted, func(*pb.CompactionRequest) bool { return true })},
	{"compact-future-swallowed", "Compact at a future revision is acknowledged", always, swallow(rpctypes.ErrGRPCFutureRev, func(c compactCall) (*pb.CompactionResponse, error) {
		return &pb.CompactionResponse{Header: c.header()}, nil
	})},
}

// deleteAs edits a DeleteRange if the edit changes how many keys it covers on
// this member.
func deleteAs(edit func(*pb.DeleteRangeRequest)) effect {
	return around(func(c deleteCall) (*pb.DeleteRangeResponse, error) {
		count := func(q *pb.DeleteRangeRequest) int64 {
			resp, _ := c.server.Range(c.ctx, &pb.RangeRequest{Key: q.Key, RangeEnd: q.RangeEnd, CountOnly: true, Serializable: true})
			return resp.GetCount()
		}
		if req, differs := edited(c.req, edit); differs && count(req) != count(c.req) && c.act() {
			return c.send(req)
		}
		return c.send(c.req)
	})
}

// compactBeyond stops at the current revision, so that the request succeeds.
func compactBeyond(extra int64) effect {
	return around(func(c compactCall) (*pb.CompactionResponse, error) {
		revision := min(c.req.Revision+extra, c.server.KV().Rev())
		if revision > c.req.Revision && c.act() {
			c.req.Revision = revision
		}
		return c.send(c.req)
	})
}
