package main

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

var watchBugs = []bug{
	{"watch-event-dropped", "A watch loses an event", 20, events(func(_ *watch, r *pb.WatchResponse) { r.Events = r.Events[1:] })},
	{"watch-filtered-event-dropped", "A watch with a filter loses an event", 9, events(func(w *watch, r *pb.WatchResponse) {
		if len(w.req.Filters) > 0 {
			r.Events = r.Events[1:]
		}
	})},
	{"watch-single-key-delete-dropped", "A watch on a single key loses a delete event", 3, events(func(w *watch, r *pb.WatchResponse) {
		if len(w.req.RangeEnd) == 0 {
			r.Events = slices.DeleteFunc(r.Events, isDelete)
		}
	})},
	{"watch-replay-event-dropped", "A watch that starts in the past loses the last replayed event", 3, events(func(w *watch, r *pb.WatchResponse) {
		if w.replays(r.Events[len(r.Events)-1]) {
			r.Events = withoutLast(r.Events)
		}
	})},
	{"watch-event-duplicated", "A watch delivers an event twice", 20, events(func(_ *watch, r *pb.WatchResponse) {
		r.Events = append(r.Events, r.Events[len(r.Events)-1])
	})},
	{"watch-events-reordered", "A watch delivers several revisions in reverse order", 3, events(func(_ *watch, r *pb.WatchResponse) {
		slices.SortStableFunc(r.Events, func(a, b *mvccpb.Event) int { return int(b.Kv.ModRevision - a.Kv.ModRevision) })
	})},
	{"watch-revision-split", "A watch splits a revision over two responses", 9, deliver(func(_ *watch, r *pb.WatchResponse) []*pb.WatchResponse {
		if len(r.Events) < 2 || r.Fragment || r.Events[0].Kv.ModRevision != r.Events[1].Kv.ModRevision {
			return list(r)
		}
		return list(&pb.WatchResponse{Header: r.Header, WatchId: r.WatchId, Events: r.Events[:1]}, &pb.WatchResponse{Header: r.Header, WatchId: r.WatchId, Events: r.Events[1:]})
	})},

	{"watch-start-late", "A watch skips the events at its start revision", always, events(func(w *watch, r *pb.WatchResponse) {
		r.Events = slices.DeleteFunc(r.Events, func(e *mvccpb.Event) bool { return e.Kv.ModRevision == w.req.StartRevision })
	})},
	{"watch-start-early", "A watch starts one revision early", always, widen(func(q *pb.WatchCreateRequest) {
		if q.StartRevision > 1 {
			q.StartRevision--
		}
	})},
	{"watch-start-ignored", "A watch that starts in the past replays nothing", always, events(func(w *watch, r *pb.WatchResponse) {
		r.Events = slices.DeleteFunc(r.Events, w.replays)
	})},
	{"watch-end-inclusive", "A watch includes its range end", always, widen(func(q *pb.WatchCreateRequest) { q.RangeEnd = inclusive(q.RangeEnd) })},
	{"watch-key-as-from-key", "A watch on a single key also delivers all greater keys", 3, widen(func(q *pb.WatchCreateRequest) {
		if len(q.RangeEnd) == 0 {
			q.RangeEnd = []byte{0}
		}
	})},
	{"watch-filters-ignored", "A watch ignores its filters", 3, widen(func(q *pb.WatchCreateRequest) { q.Filters = nil })},
	{"watch-filters-swapped", "A watch swaps NOPUT and NODELETE", always, widen(func(q *pb.WatchCreateRequest) {
		for i, filter := range q.Filters {
			q.Filters[i] = pb.WatchCreateRequest_NOPUT + pb.WatchCreateRequest_NODELETE - filter
		}
	})},

	{"watch-prev-kv-unrequested", "A watch delivers a prev_kv that was not requested", always, widen(func(q *pb.WatchCreateRequest) { q.PrevKv = true })},
	{"watch-prev-kv-missing", "An event lacks its prev_kv", 15, eachEvent(func(e *mvccpb.Event) { e.PrevKv = nil })},
	{"watch-prev-kv-wrong", "The prev_kv of an event has the new value", 15, eachEvent(func(e *mvccpb.Event) {
		if e.PrevKv != nil {
			e.PrevKv.Value = e.Kv.Value
		}
	})},
	{"watch-event-lease-missing", "An event lacks the lease of its key", 7, eachEvent(func(e *mvccpb.Event) { e.Kv.Lease = 0 })},
	{"watch-replay-version", "Replayed put events have version 1", always, events(func(w *watch, r *pb.WatchResponse) {
		for _, e := range r.Events {
			if w.replays(e) && !isDelete(e) {
				e.Kv.Version = 1
			}
		}
	})},
	{"watch-delete-version", "A delete event has a version", 5, eachEvent(func(e *mvccpb.Event) {
		if isDelete(e) {
			e.Kv.Version = 1
		}
	})},
	{"watch-delete-as-put", "A delete event has the type PUT", 9, eachEvent(func(e *mvccpb.Event) { e.Type = mvccpb.Event_PUT })},
	{"watch-wrong-id", "Events go to another watch on the same stream", 15, events(func(w *watch, r *pb.WatchResponse) {
		for id := range w.siblings {
			if id != r.WatchId {
				r.WatchId = id
				return
			}
		}
	})},

	{"watch-fragment-lost", "A watch loses the fragments before the final one", always, deliver(func(_ *watch, r *pb.WatchResponse) []*pb.WatchResponse {
		if r.Fragment {
			return nil
		}
		return list(r)
	})},
	{"watch-fragment-unflagged", "A fragment lacks its flag", always, events(func(_ *watch, r *pb.WatchResponse) { r.Fragment = false })},
	{"watch-progress-ahead", "A progress notification is 10 revisions ahead", always, streamed(pb.Watch_Watch_FullMethodName, func(r *pb.WatchResponse) {
		if len(r.Events) == 0 && !r.Created && !r.Canceled {
			r.Header.Revision += 10
		}
	})},
	{"watch-progress-before-events", "A progress notification precedes events that it covers", 15, deliver(func(w *watch, r *pb.WatchResponse) []*pb.WatchResponse {
		if w.req.ProgressNotify && len(r.Events) > 0 {
			return list(&pb.WatchResponse{Header: r.Header, WatchId: r.WatchId}, r)
		}
		return list(r)
	})},

	{"watch-compacted-silent", "A watch at a compacted revision is not cancelled", always, deliver(func(_ *watch, r *pb.WatchResponse) []*pb.WatchResponse {
		if r.CompactRevision != 0 {
			return nil
		}
		return list(r)
	})},
	{"watch-compact-revision-wrong", "A cancelled watch reports a compact revision that is one too high", always, streamed(pb.Watch_Watch_FullMethodName, func(r *pb.WatchResponse) {
		if r.CompactRevision != 0 {
			r.CompactRevision++
		}
	})},
	{"watch-false-compacted", "A watch is cancelled by a compaction that did not happen", 20, terminate(func(r *pb.WatchResponse) []*pb.WatchResponse {
		return list(&pb.WatchResponse{Header: r.Header, WatchId: r.WatchId, Canceled: true, CompactRevision: r.Events[0].Kv.ModRevision + 1})
	})},
	{"watch-false-cancel", "A watch is cancelled without a request or a reason", 20, terminate(func(r *pb.WatchResponse) []*pb.WatchResponse {
		return list(&pb.WatchResponse{Header: r.Header, WatchId: r.WatchId, Canceled: true})
	})},
	{"watch-stalls", "A watch stays open but stops delivering", 20, terminate(func(*pb.WatchResponse) []*pb.WatchResponse { return nil })},
	{"watch-event-after-cancel", "A watch repeats its last events after its cancellation", always, deliver(func(w *watch, r *pb.WatchResponse) []*pb.WatchResponse {
		if r.Canceled && w.lastEvents != nil {
			return list(r, w.lastEvents)
		}
		return list(r)
	})},
}

// events falsifies responses that have events. A response that loses all of
// them is dropped, because it would read as a progress notification.
func events(edit func(*watch, *pb.WatchResponse)) effect {
	return deliver(func(w *watch, r *pb.WatchResponse) []*pb.WatchResponse {
		if len(r.Events) > 0 {
			if edit(w, r); len(r.Events) == 0 {
				return nil
			}
		}
		return list(r)
	})
}

func eachEvent(edit func(*mvccpb.Event)) effect {
	return events(func(_ *watch, r *pb.WatchResponse) {
		for _, e := range r.Events {
			edit(e)
		}
	})
}

func list(responses ...*pb.WatchResponse) []*pb.WatchResponse { return responses }

func isDelete(e *mvccpb.Event) bool { return e.Type == mvccpb.Event_DELETE }
