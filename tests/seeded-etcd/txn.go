package main

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

type txnCall = call[*pb.TxnRequest, *pb.TxnResponse]

var txnBugs = []bug{
	{"txn-compare-version", "A version compare is inverted", 9, invert(pb.Compare_VERSION)},
	{"txn-compare-create", "A create revision compare is inverted", 9, invert(pb.Compare_CREATE)},
	{"txn-compare-mod", "A mod revision compare is inverted", 20, invert(pb.Compare_MOD)},
	{"txn-compare-value", "A value compare is inverted", 9, invert(pb.Compare_VALUE)},
	{"txn-compare-lease", "A lease compare is inverted", 5, invert(pb.Compare_LEASE)},
	{"txn-greater-or-equal", "GREATER also holds for equal operands", always, orEqual(pb.Compare_GREATER)},
	{"txn-less-or-equal", "LESS also holds for equal operands", always, orEqual(pb.Compare_LESS)},
	{"txn-not-equal-as-greater", "NOT_EQUAL is evaluated as GREATER", always, eachCompare(func(_ txnCall, compare *pb.Compare) *pb.Compare {
		if compare.Result == pb.Compare_NOT_EQUAL {
			compare.Result = pb.Compare_GREATER
		}
		return compare
	})},
	{"txn-value-of-missing-key", "A value compare holds for a missing key", always, eachCompare(func(c txnCall, compare *pb.Compare) *pb.Compare {
		if compare.Target == pb.Compare_VALUE && holds(c, &pb.Compare{Key: compare.Key, RangeEnd: compare.RangeEnd, Target: pb.Compare_VERSION}) {
			return nil
		}
		return compare
	})},
	{"txn-compare-range-ignored", "A range compare checks only its start key", always, eachCompare(func(_ txnCall, compare *pb.Compare) *pb.Compare {
		compare.RangeEnd = nil
		return compare
	})},
	{"txn-first-compare-only", "Txn evaluates only its first compare", 3, compares(func(_ txnCall, q *pb.TxnRequest, _ bool) {
		q.Compare = q.Compare[:min(1, len(q.Compare))]
	})},
	{"txn-last-compare-only", "Txn evaluates only its last compare", 3, compares(func(_ txnCall, q *pb.TxnRequest, _ bool) {
		q.Compare = q.Compare[max(0, len(q.Compare)-1):]
	})},
	{"txn-nested-compares-ignored", "A nested Txn always takes its success branch", always, compares(func(_ txnCall, q *pb.TxnRequest, nested bool) {
		if nested {
			q.Compare = nil
		}
	})},
	{"txn-failure-writes-skipped", "Txn acknowledges the puts of its failure branch but does not apply them", 3, around(skipFailurePuts)},
	{"txn-compare-not-atomic", "Txn evaluates its compares before, and apart from, its operations", always, around(compareFirst)},
	{"txn-writes-not-atomic", "Txn applies its last put in a revision of its own", 15, around(splitWrites)},
	{"txn-nested-succeeded-inverted", "A nested Txn reports the branch that it did not take", 5, results(func(r *pb.ResponseOp, _ bool) {
		if nested := r.GetResponseTxn(); nested != nil {
			nested.Succeeded = !nested.Succeeded
		}
	})},
	{"txn-responses-reversed", "Txn returns its responses in reverse order", 9, response(func(_ *pb.TxnRequest, r *pb.TxnResponse) { slices.Reverse(r.Responses) })},
	{"txn-response-missing", "Txn omits the last of several responses", 9, response(func(_ *pb.TxnRequest, r *pb.TxnResponse) { r.Responses = withoutLast(r.Responses) })},
	{"txn-put-prev-kv-missing", "A put in a Txn omits its prev_kv", 5, results(func(r *pb.ResponseOp, _ bool) {
		if put := r.GetResponsePut(); put != nil {
			put.PrevKv = nil
		}
	})},
	{"txn-delete-count-zero", "A delete in a Txn reports no deleted keys", 5, results(func(r *pb.ResponseOp, _ bool) {
		if deleted := r.GetResponseDeleteRange(); deleted != nil {
			deleted.Deleted = 0
		}
	})},
	{"txn-nested-range-count", "A range in a nested Txn counts one key too many", always, results(func(r *pb.ResponseOp, nested bool) {
		if read := r.GetResponseRange(); read != nil && nested {
			read.Count++
		}
	})},
	{"txn-own-writes-invisible", "A range in a Txn omits the keys that the Txn wrote before it", always, response(func(_ *pb.TxnRequest, r *pb.TxnResponse) {
		wrote := false
		for _, op := range r.Responses {
			wrote = wrote || op.GetResponsePut() != nil
			if read := op.GetResponseRange(); read != nil && wrote {
				hideRevision(read, r.Header.Revision)
			}
		}
	})},
	{"txn-false-duplicate-key", "Txn rejects distinct keys as duplicates", 20, reject(rpctypes.ErrGRPCDuplicateKey, func(q *pb.TxnRequest) bool { return len(q.Success) > 1 })},
	{"txn-duplicate-key-swallowed", "A Txn that writes a key twice applies only the first operation", always, retry(rpctypes.ErrGRPCDuplicateKey, func(q *pb.TxnRequest) {
		q.Success, q.Failure = q.Success[:min(1, len(q.Success))], q.Failure[:min(1, len(q.Failure))]
	})},
}

// holds evaluates compares on this member's state. A concurrent write can
// outdate the result, which costs a bug one opportunity at most.
func holds(c txnCall, list ...*pb.Compare) bool {
	resp, _ := c.server.Txn(c.ctx, &pb.TxnRequest{Compare: list})
	return resp.GetSucceeded()
}

func branch(q *pb.TxnRequest, succeeded bool) []*pb.RequestOp {
	if succeeded {
		return q.Success
	}
	return q.Failure
}

// compares edits the compares of a Txn and of the nested ones that it reaches,
// if that selects another branch.
func compares(edit func(c txnCall, q *pb.TxnRequest, nested bool)) effect {
	var diverts func(c txnCall, q *pb.TxnRequest, nested bool) bool
	diverts = func(c txnCall, q *pb.TxnRequest, nested bool) bool {
		correct := holds(c, q.Compare...)
		wrong, differs := edited(&pb.TxnRequest{Compare: q.Compare}, func(q *pb.TxnRequest) { edit(c, q, nested) })
		if differs && holds(c, wrong.Compare...) != correct {
			q.Compare = wrong.Compare
			return true
		}
		return slices.ContainsFunc(branch(q, correct), func(op *pb.RequestOp) bool {
			return op.GetRequestTxn() != nil && diverts(c, op.GetRequestTxn(), true)
		})
	}
	return around(func(c txnCall) (*pb.TxnResponse, error) {
		if req, differs := edited(c.req, func(q *pb.TxnRequest) { diverts(c, q, false) }); differs && c.act() {
			return c.send(req)
		}
		return c.send(c.req)
	})
}

// eachCompare replaces every compare. A nil result stands for "true".
func eachCompare(replace func(txnCall, *pb.Compare) *pb.Compare) effect {
	return compares(func(c txnCall, q *pb.TxnRequest, _ bool) {
		var list []*pb.Compare
		for _, compare := range q.Compare {
			if compare = replace(c, compare); compare != nil {
				list = append(list, compare)
			}
		}
		q.Compare = list
	})
}

func invert(target pb.Compare_CompareTarget) effect {
	return eachCompare(func(c txnCall, compare *pb.Compare) *pb.Compare {
		switch {
		case compare.Target != target:
			return compare
		case holds(c, compare):
			// No version is below zero.
			return &pb.Compare{Key: compare.Key, Target: pb.Compare_VERSION, Result: pb.Compare_LESS}
		default:
			return nil
		}
	})
}

func orEqual(operator pb.Compare_CompareResult) effect {
	return eachCompare(func(c txnCall, compare *pb.Compare) *pb.Compare {
		equal, _ := edited(compare, func(compare *pb.Compare) { compare.Result = pb.Compare_EQUAL })
		if compare.Result == operator && holds(c, equal) {
			return nil
		}
		return compare
	})
}

// results falsifies the response of every operation, at any depth.
func results(edit func(r *pb.ResponseOp, nested bool)) effect {
	var walk func(r *pb.TxnResponse, nested bool)
	walk = func(r *pb.TxnResponse, nested bool) {
		for _, op := range r.GetResponses() {
			edit(op, nested)
			walk(op.GetResponseTxn(), true)
		}
	}
	return response(func(_ *pb.TxnRequest, r *pb.TxnResponse) { walk(r, false) })
}

func hideRevision(r *pb.RangeResponse, revision int64) {
	kvs := r.Kvs
	r.Kvs = nil
	for _, kv := range kvs {
		if kv.ModRevision == revision {
			r.Count--
		} else {
			r.Kvs = append(r.Kvs, kv)
		}
	}
}

func isPut(op *pb.RequestOp) bool { return op.GetRequestPut() != nil }

func skipFailurePuts(c txnCall) (*pb.TxnResponse, error) {
	if !slices.ContainsFunc(c.req.Failure, isPut) || !c.due() {
		return c.send(c.req)
	}
	others := slices.DeleteFunc(slices.Clone(c.req.Failure), isPut)
	resp, err := c.send(&pb.TxnRequest{Compare: c.req.Compare, Success: c.req.Success, Failure: others})
	if err != nil || resp.Succeeded {
		return resp, err
	}
	c.acted()
	put := &pb.PutResponse{Header: &pb.ResponseHeader{Revision: resp.Header.Revision}}
	for i, op := range c.req.Failure {
		if isPut(op) {
			resp.Responses = slices.Insert(resp.Responses, i, &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: put}})
		}
	}
	return resp, nil
}

// compareFirst keeps the compares in the request only to learn whether a
// concurrent write changed their result: both branches are the same.
func compareFirst(c txnCall) (*pb.TxnResponse, error) {
	if len(c.req.Compare) == 0 {
		return c.send(c.req)
	}
	succeeded := holds(c, c.req.Compare...)
	ops := branch(c.req, succeeded)
	resp, err := c.send(&pb.TxnRequest{Compare: c.req.Compare, Success: ops, Failure: ops})
	if err == nil && resp.Succeeded != succeeded {
		resp.Succeeded = succeeded
		c.acted()
	}
	return resp, err
}

func splitWrites(c txnCall) (*pb.TxnResponse, error) {
	ops := c.req.Success
	last := len(ops) - 1
	if last < 1 || !isPut(ops[last]) || !slices.ContainsFunc(ops[:last], isPut) || !c.due() {
		return c.send(c.req)
	}
	first, err := c.send(&pb.TxnRequest{Compare: c.req.Compare, Success: ops[:last], Failure: c.req.Failure})
	if err != nil || !first.Succeeded {
		return first, err
	}
	c.acted()
	second, err := c.send(&pb.TxnRequest{Success: ops[last:]})
	if err == nil {
		second.Responses = append(first.Responses, second.Responses...)
	}
	return second, err
}
