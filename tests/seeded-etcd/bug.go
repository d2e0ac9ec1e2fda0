package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

var bugs = slices.Concat(rangeBugs, writeBugs, txnBugs, leaseBugs, watchBugs, memberBugs)

// A bug is one violation of etcd's documented API.
type bug struct {
	name    string
	summary string
	// every makes the bug act on every Nth opportunity, counted per process. An
	// opportunity is a message that the bug would change.
	every  int64
	effect effect
}

const always = 1

// An effect holds the hooks of a bug. Unused hooks are nil.
type effect struct {
	configure  func(*seed, *embed.Config)
	background func(*seed)
	unary      func(s *seed, ctx context.Context, req any, next grpc.UnaryHandler) (any, error)
	stream     func(s *seed, method string, stream grpc.ServerStream) grpc.ServerStream
}

func (b *bug) sentence() string {
	if b.every == always {
		return b.summary + "."
	}
	return fmt.Sprintf("%s (1 time in %d).", b.summary, b.every)
}

// findBug returns nil for the empty name.
func findBug(name string) (*bug, error) {
	if name == "" {
		return nil, nil
	}
	i := slices.IndexFunc(bugs, func(b bug) bool { return b.name == name })
	if i < 0 {
		return nil, fmt.Errorf("SEEDED_BUG=%s is not a known bug; --list-bugs prints the names", name)
	}
	return &bugs[i], nil
}

// A seed is the state of the selected bug in this process.
type seed struct {
	*bug
	logger    *zap.Logger
	restarted bool
	// started is closed once server is set. Requests can arrive before that.
	started       chan struct{}
	server        *etcdserver.EtcdServer
	opportunities atomic.Int64
	logOnce       sync.Once
}

// install adds the hooks of a bug to the configuration.
func install(b *bug, cfg *embed.Config) *seed {
	s := &seed{bug: b, logger: cfg.GetLogger(), restarted: wal.Exist(datadir.ToWALDir(cfg.Dir)), started: make(chan struct{})}
	if b.effect.configure != nil {
		b.effect.configure(s, cfg)
	}
	cfg.GRPCAdditionalServerOptions = []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(s.interceptUnary),
		grpc.ChainStreamInterceptor(s.interceptStream),
	}
	return s
}

func (s *seed) start(server *etcdserver.EtcdServer) {
	s.server = server
	close(s.started)
	if s.effect.background != nil {
		<-server.ReadyNotify()
		s.effect.background(s)
	}
}

func (s *seed) interceptUnary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if s.effect.unary == nil {
		return next(ctx, req)
	}
	<-s.started
	return s.effect.unary(s, ctx, req, next)
}

func (s *seed) interceptStream(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if s.effect.stream == nil {
		return next(service, stream)
	}
	<-s.started
	return next(service, s.effect.stream(s, info.FullMethod, stream))
}

// due counts an opportunity and reports whether the bug takes it.
func (s *seed) due() bool {
	return s.opportunities.Add(1)%s.every == 0
}

// acted records that the bug changed something.
func (s *seed) acted() {
	s.logOnce.Do(func() { s.logger.Info("seeded bug acted", zap.String("bug", s.name)) })
}

// act combines due and acted, for a change that is certain to take effect.
func (s *seed) act() bool {
	due := s.due()
	if due {
		s.acted()
	}
	return due
}

// header is a correct header for a response that etcd did not produce.
func (s *seed) header() *pb.ResponseHeader {
	return &pb.ResponseHeader{
		ClusterId: uint64(s.server.Cluster().ID()),
		MemberId:  uint64(s.server.MemberID()),
		Revision:  s.server.KV().Rev(),
		RaftTerm:  s.server.Term(),
	}
}
