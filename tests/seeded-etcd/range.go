package main

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

type rangeCall = call[*pb.RangeRequest, *pb.RangeResponse]

var rangeBugs = []bug{
	{"range-limit-plus-one", "Range returns one key more than the limit", 3, rangeAs(func(q *pb.RangeRequest) {
		if q.Limit > 0 {
			q.Limit++
		}
	})},
	{"range-limit-before-sort", "A descending Range applies the limit before it sorts", always, rangeAs(func(q *pb.RangeRequest) {
		if q.Limit > 0 && q.SortTarget == pb.RangeRequest_KEY && q.SortOrder == pb.RangeRequest_DESCEND {
			q.SortOrder = pb.RangeRequest_ASCEND
		}
	}, slices.Reverse)},
	{"range-more-missing", "Range does not set more", 5, response(func(_ *pb.RangeRequest, r *pb.RangeResponse) { r.More = false })},
	{"range-more-at-limit", "Range sets more when exactly limit keys match", always, response(func(q *pb.RangeRequest, r *pb.RangeResponse) {
		r.More = r.More || q.Limit > 0 && int64(len(r.Kvs)) == q.Limit
	})},
	{"range-count-limited", "The count of a Range stops at the limit", always, response(func(q *pb.RangeRequest, r *pb.RangeResponse) {
		if r.More {
			r.Count = q.Limit
		}
	})},
	{"range-count-only-wrong", "A count_only Range counts one key too many", 4, response(func(q *pb.RangeRequest, r *pb.RangeResponse) {
		if q.CountOnly && r.Count > 0 {
			r.Count++
		}
	})},
	{"range-count-only-ignored", "A count_only Range returns keys", always, rangeAs(func(q *pb.RangeRequest) { q.CountOnly = false })},
	{"range-keys-only-ignored", "A keys_only Range returns values", 3, rangeAs(func(q *pb.RangeRequest) { q.KeysOnly = false })},
	{"range-sort-key-descending", "Range ignores a descending order by key", always, rangeAs(func(q *pb.RangeRequest) {
		if q.SortTarget == pb.RangeRequest_KEY {
			q.SortOrder = pb.RangeRequest_NONE
		}
	})},
	{"range-sort-default-order", "Range ignores a sort target that has no order", always, rangeAs(func(q *pb.RangeRequest) {
		if q.SortOrder == pb.RangeRequest_NONE {
			q.SortTarget = pb.RangeRequest_KEY
		}
	})},
	{"range-sort-version", "Range sorts by key instead of version", always, sortAs(pb.RangeRequest_VERSION, pb.RangeRequest_KEY)},
	{"range-sort-create", "Range sorts by mod revision instead of create revision", always, sortAs(pb.RangeRequest_CREATE, pb.RangeRequest_MOD)},
	{"range-sort-mod", "Range sorts by create revision instead of mod revision", always, sortAs(pb.RangeRequest_MOD, pb.RangeRequest_CREATE)},
	{"range-sort-value", "Range sorts by key instead of value", always, sortAs(pb.RangeRequest_VALUE, pb.RangeRequest_KEY)},
	{"range-min-mod-exclusive", "Range excludes keys at min_mod_revision", always, rangeAs(func(q *pb.RangeRequest) {
		if q.MinModRevision > 0 {
			q.MinModRevision++
		}
	})},
	{"range-max-mod-ignored", "Range ignores max_mod_revision", 3, rangeAs(func(q *pb.RangeRequest) { q.MaxModRevision = 0 })},
	{"range-min-create-ignored", "Range ignores min_create_revision", 3, rangeAs(func(q *pb.RangeRequest) { q.MinCreateRevision = 0 })},
	{"range-max-create-exclusive", "Range excludes keys at max_create_revision", always, rangeAs(func(q *pb.RangeRequest) {
		if q.MaxCreateRevision > 1 {
			q.MaxCreateRevision--
		}
	})},
	{"range-revision-ignored", "Range at an old revision returns current data", 5, rangeAs(func(q *pb.RangeRequest) { q.Revision = 0 })},
	{"range-revision-minus-one", "Range at an old revision reads the revision before it", always, rangeAs(func(q *pb.RangeRequest) {
		if q.Revision > 1 {
			q.Revision--
		}
	})},
	{"range-end-inclusive", "Range includes the range end", always, rangeAs(func(q *pb.RangeRequest) { q.RangeEnd = inclusive(q.RangeEnd) })},
	{"range-from-key-exclusive", "A from-key Range omits its start key", always, rangeAs(func(q *pb.RangeRequest) {
		if isFromKey(q.RangeEnd) {
			q.Key = justAfter(q.Key)
		}
	})},
	{"range-serializable", "A linearizable Range is served from local state", always, request(func(q *pb.RangeRequest) { q.Serializable = true })},
	{"range-key-missing", "Range omits its last key and counts accordingly", 20, response(func(_ *pb.RangeRequest, r *pb.RangeResponse) {
		if len(r.Kvs) > 1 {
			r.Kvs, r.Count = withoutLast(r.Kvs), r.Count-1
		}
	})},
	{"range-kv-value", "Range returns a value with one bit changed", 20, lastKV(func(kv *mvccpb.KeyValue) { corrupt(kv.Value) })},
	{"range-kv-version", "Range returns a version that is one too high", 11, lastKV(func(kv *mvccpb.KeyValue) { kv.Version++ })},
	{"range-kv-create", "Range returns the mod revision as the create revision", 11, lastKV(func(kv *mvccpb.KeyValue) { kv.CreateRevision = kv.ModRevision })},
	{"range-kv-mod", "Range returns the create revision as the mod revision", 11, lastKV(func(kv *mvccpb.KeyValue) { kv.ModRevision = kv.CreateRevision })},
	{"range-kv-lease", "Range omits the lease of a key", 5, lastKV(func(kv *mvccpb.KeyValue) { kv.Lease = 0 })},
	{"range-header-old", "Range at an old revision has that revision in its header", always, response(func(q *pb.RangeRequest, r *pb.RangeResponse) {
		if q.Revision > 0 {
			r.Header.Revision = q.Revision
		}
	})},
	{"range-false-compacted", "Range rejects an available revision as compacted", 7, reject(rpctypes.ErrGRPCCompacted, hasRevision)},
	{"range-false-future", "Range rejects a past revision as a future revision", 7, reject(rpctypes.ErrGRPCFutureRev, hasRevision)},
	{"range-compacted-swallowed", "Range at a compacted revision returns current data", always, retry(rpctypes.ErrGRPCCompacted, func(q *pb.RangeRequest) { q.Revision = 0 })},
	{"range-future-swallowed", "Range at a future revision returns current data", always, retry(rpctypes.ErrGRPCFutureRev, func(q *pb.RangeRequest) { q.Revision = 0 })},

	{"range-stream-chunk-short", "RangeStream loses the last key of a chunk that is not the final one", 3, chunks(func(r *pb.RangeResponse) {
		if r.Header == nil {
			r.Kvs = withoutLast(r.Kvs)
		}
	})},
	{"range-stream-count", "RangeStream counts only the keys of its final chunk", always, chunks(func(r *pb.RangeResponse) {
		if r.Header != nil && len(r.Kvs) > 0 {
			r.Count = int64(len(r.Kvs))
		}
	})},
	{"range-stream-more-missing", "RangeStream does not set more", always, chunks(func(r *pb.RangeResponse) { r.More = false })},
	{"range-stream-revision-ignored", "RangeStream at an old revision returns current data", 3,
		streamed(pb.KV_RangeStream_FullMethodName, func(q *pb.RangeRequest) { q.Revision = 0 })},
}

// rangeAs answers a Range with the result of an edited request, and then
// applies reorder to the keys. It also reads the correct result, at the same
// revision, because most edits leave most results as they are.
func rangeAs(edit func(*pb.RangeRequest), reorder ...func([]*mvccpb.KeyValue)) effect {
	return around(func(c rangeCall) (*pb.RangeResponse, error) {
		req, differs := edited(c.req, edit)
		correct, err := c.send(c.req)
		if err != nil || !differs {
			return correct, err
		}
		if req.Revision <= 0 {
			req.Revision = correct.Header.Revision
		}
		req.Serializable = true // The first read has waited for this revision.
		wrong, err := c.send(req)
		if err != nil {
			return correct, nil
		}
		wrong.Header = correct.Header
		for _, f := range reorder {
			f(wrong.Kvs)
		}
		if !proto.Equal(correct, wrong) && c.act() {
			return wrong, nil
		}
		return correct, nil
	})
}

func sortAs(requested, used pb.RangeRequest_SortTarget) effect {
	return rangeAs(func(q *pb.RangeRequest) {
		if q.SortTarget == requested {
			q.SortTarget = used
		}
	})
}

// lastKV falsifies the last key of a Range, which a partial check overlooks.
func lastKV(edit func(*mvccpb.KeyValue)) effect {
	return response(func(_ *pb.RangeRequest, r *pb.RangeResponse) {
		if len(r.Kvs) > 0 {
			edit(r.Kvs[len(r.Kvs)-1])
		}
	})
}

func chunks(edit func(*pb.RangeResponse)) effect {
	return streamed(pb.KV_RangeStream_FullMethodName, func(r *pb.RangeStreamResponse) { edit(r.RangeResponse) })
}

func hasRevision(q *pb.RangeRequest) bool { return q.Revision > 0 }
