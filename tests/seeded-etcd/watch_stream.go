package main

import (
	"bytes"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// A watch is what a bug knows about one watch.
type watch struct {
	// req is the request as the client sent it.
	req       *pb.WatchCreateRequest
	createdAt int64
	// siblings holds the open watches of the same stream, this one included.
	siblings   map[int64]*watch
	lastEvents *pb.WatchResponse
	widened    bool
	terminated bool
}

// replays reports whether an event happened before the watch was created.
func (w *watch) replays(e *mvccpb.Event) bool {
	return w.req.StartRevision > 0 && e.Kv.ModRevision <= w.createdAt
}

// excludes reports whether the client's request rules out an event.
func (w *watch) excludes(e *mvccpb.Event) bool {
	q, key := w.req, e.Kv.Key
	inRange := bytes.Equal(key, q.Key)
	if len(q.RangeEnd) > 0 {
		inRange = bytes.Compare(key, q.Key) >= 0 && (isFromKey(q.RangeEnd) || bytes.Compare(key, q.RangeEnd) < 0)
	}
	filter := pb.WatchCreateRequest_NOPUT
	if isDelete(e) {
		filter = pb.WatchCreateRequest_NODELETE
	}
	return !inRange || e.Kv.ModRevision < q.StartRevision || slices.Contains(q.Filters, filter) || e.PrevKv != nil && !q.PrevKv
}

// watchHooks holds the changes to a watch stream. Unused hooks are nil.
type watchHooks struct {
	widen      func(*pb.WatchCreateRequest)
	replace    func(*watch, *pb.WatchResponse) []*pb.WatchResponse
	terminates bool
}

func (hooks watchHooks) effect() effect {
	return streamOf(pb.Watch_Watch_FullMethodName, func(s *seed, stream grpc.ServerStream) grpc.ServerStream {
		return &watchStream{ServerStream: stream, seed: s, hooks: hooks, open: map[int64]*watch{}}
	})
}

// widen edits a create request so that it selects more. The bug has acted once
// the watch delivers an event that the client did not request.
func widen(edit func(*pb.WatchCreateRequest)) effect {
	return watchHooks{widen: edit}.effect()
}

// deliver replaces each response of a watch with any number of responses.
func deliver(replace func(*watch, *pb.WatchResponse) []*pb.WatchResponse) effect {
	return watchHooks{replace: replace}.effect()
}

// terminate replaces a response that has events, and drops all later ones.
func terminate(last func(*pb.WatchResponse) []*pb.WatchResponse) effect {
	return watchHooks{terminates: true, replace: func(_ *watch, r *pb.WatchResponse) []*pb.WatchResponse {
		if len(r.Events) == 0 {
			return list(r)
		}
		return last(r)
	}}.effect()
}

type watchStream struct {
	grpc.ServerStream
	seed  *seed
	hooks watchHooks

	// mutex guards the watches: etcd receives and sends in separate goroutines.
	mutex sync.Mutex
	// pending holds watches without an id. etcd answers create requests in order.
	pending []*watch
	open    map[int64]*watch
}

func (s *watchStream) RecvMsg(in any) error {
	if err := s.ServerStream.RecvMsg(in); err != nil {
		return err
	}
	create := in.(*pb.WatchRequest).GetCreateRequest()
	if create == nil {
		return nil
	}
	w := &watch{req: proto.CloneOf(create), siblings: s.open}
	if s.hooks.widen != nil {
		if _, differs := edited(create, s.hooks.widen); differs && s.seed.due() {
			s.hooks.widen(create)
			w.widened = true
		}
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.pending = append(s.pending, w)
	return nil
}

func (s *watchStream) SendMsg(out any) error {
	for _, r := range s.falsify(out.(*pb.WatchResponse)) {
		if err := s.ServerStream.SendMsg(r); err != nil {
			return err
		}
	}
	return nil
}

func (s *watchStream) falsify(r *pb.WatchResponse) []*pb.WatchResponse {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if r.Created {
		s.pending[0].createdAt = r.Header.Revision
		s.open[r.WatchId], s.pending = s.pending[0], s.pending[1:]
	}
	w := s.open[r.WatchId]
	if r.Canceled {
		delete(s.open, r.WatchId)
	}
	switch {
	case w == nil || r.Created:
		return list(r)
	case w.terminated && !r.Canceled:
		return nil
	case w.widened && slices.ContainsFunc(r.Events, w.excludes):
		s.seed.acted()
	case s.hooks.replace != nil:
		replaced := s.hooks.replace(w, proto.CloneOf(r))
		if (len(replaced) != 1 || !proto.Equal(replaced[0], r)) && s.seed.act() {
			w.terminated = s.hooks.terminates
			return replaced
		}
	}
	if len(r.Events) > 0 {
		w.lastEvents = r
	}
	return list(r)
}
