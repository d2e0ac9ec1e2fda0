package main

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.etcd.io/etcd/server/v3/lease"
	"google.golang.org/grpc"
)

type (
	grantCall  = call[*pb.LeaseGrantRequest, *pb.LeaseGrantResponse]
	revokeCall = call[*pb.LeaseRevokeRequest, *pb.LeaseRevokeResponse]
	lockCall   = call[*v3lockpb.LockRequest, *v3lockpb.LockResponse]
)

// sweepInterval is well below one second, the resolution of a remaining TTL.
const sweepInterval = 250 * time.Millisecond

var leaseBugs = []bug{
	{"lease-never-expires", "Leases never expire", always, sweep(renewAtEnd)},
	{"lease-some-never-expire", "Leases whose id is a multiple of 7 never expire", always, sweep(func(s *seed, l *pb.LeaseTimeToLiveResponse) {
		if l.ID%7 == 0 {
			renewAtEnd(s, l)
		}
	})},
	{"lease-expires-early", "Leases expire after half their TTL", always, sweep(func(s *seed, l *pb.LeaseTimeToLiveResponse) {
		// The remaining TTL is rounded down.
		if 2*(l.TTL+1) <= l.GrantedTTL {
			revoke(s, l.ID)
		}
	})},
	{"lease-lost-at-restart", "A member that restarts revokes all leases", always, effect{background: func(s *seed) {
		if s.restarted {
			for _, id := range leaseIDs(s) {
				revoke(s, id)
			}
		}
	}}},

	{"lease-grant-ttl", "LeaseGrant reports twice the TTL that it granted", 3, response(func(_ *pb.LeaseGrantRequest, r *pb.LeaseGrantResponse) { r.TTL *= 2 })},
	{"lease-grant-longer", "LeaseGrant grants an hour more than it reports", always, around(grantLonger)},
	{"lease-grant-id-ignored", "LeaseGrant ignores the requested id", 3, request(func(q *pb.LeaseGrantRequest) { q.ID = 0 })},
	{"lease-false-exists", "LeaseGrant rejects an unused id as existing", 7, reject(rpctypes.ErrGRPCLeaseExist, func(q *pb.LeaseGrantRequest) bool { return q.ID != 0 })},
	{"lease-exists-swallowed", "LeaseGrant acknowledges an id that is in use", always, swallow(rpctypes.ErrGRPCLeaseExist, func(c grantCall) (*pb.LeaseGrantResponse, error) {
		return &pb.LeaseGrantResponse{Header: c.header(), ID: c.req.ID, TTL: c.req.TTL}, nil
	})},

	{"lease-revoke-not-applied", "LeaseRevoke is acknowledged but not applied", 5, acknowledge[*pb.LeaseRevokeRequest](func(s *seed) *pb.LeaseRevokeResponse {
		return &pb.LeaseRevokeResponse{Header: s.header()}
	})},
	{"lease-revoke-leaves-key", "LeaseRevoke detaches one of several keys instead of deleting it", always, beforeRevoke(func(c revokeCall, key []byte) error {
		_, err := c.server.Put(c.ctx, &pb.PutRequest{Key: key, IgnoreValue: true})
		return err
	})},
	{"lease-revoke-not-atomic", "LeaseRevoke deletes one of several keys in a revision of its own", always, beforeRevoke(func(c revokeCall, key []byte) error {
		_, err := c.server.DeleteRange(c.ctx, &pb.DeleteRangeRequest{Key: key})
		return err
	})},
	{"lease-revoke-false-not-found", "LeaseRevoke rejects a live lease as not found", 5, reject(rpctypes.ErrGRPCLeaseNotFound, func(*pb.LeaseRevokeRequest) bool { return true })},
	{"lease-revoke-not-found-swallowed", "LeaseRevoke acknowledges an unknown lease", always, swallow(rpctypes.ErrGRPCLeaseNotFound, func(c revokeCall) (*pb.LeaseRevokeResponse, error) {
		return &pb.LeaseRevokeResponse{Header: c.header()}, nil
	})},

	{"lease-keep-alive-not-applied", "A keep-alive is acknowledged but not applied", always,
		streamOf(pb.Lease_LeaseKeepAlive_FullMethodName, func(s *seed, stream grpc.ServerStream) grpc.ServerStream { return &unappliedKeepAlives{stream, s} })},
	{"lease-keep-alive-dead", "A keep-alive succeeds for a lease that is gone", always, streamed(pb.Lease_LeaseKeepAlive_FullMethodName, func(r *pb.LeaseKeepAliveResponse) {
		if r.TTL <= 0 {
			r.TTL = 2
		}
	})},
	{"lease-keep-alive-false-expired", "A keep-alive reports a live lease as expired", 9,
		streamed(pb.Lease_LeaseKeepAlive_FullMethodName, func(r *pb.LeaseKeepAliveResponse) { r.TTL = 0 })},

	{"lease-ttl-constant", "LeaseTimeToLive returns the granted TTL as the remaining TTL", always, timeToLive(func(r *pb.LeaseTimeToLiveResponse) { r.TTL = r.GrantedTTL })},
	{"lease-ttl-granted", "LeaseTimeToLive returns the remaining TTL as the granted TTL", 3, timeToLive(func(r *pb.LeaseTimeToLiveResponse) { r.GrantedTTL = r.TTL })},
	{"lease-ttl-key-missing", "LeaseTimeToLive omits one of several keys", always, timeToLive(func(r *pb.LeaseTimeToLiveResponse) { r.Keys = withoutLast(r.Keys) })},
	{"lease-ttl-false-expired", "LeaseTimeToLive reports a live lease as expired", 7, timeToLive(func(r *pb.LeaseTimeToLiveResponse) { r.TTL, r.GrantedTTL, r.Keys = -1, 0, nil })},
	{"lease-list-short", "LeaseLeases omits one of several leases", always, response(func(_ *pb.LeaseLeasesRequest, r *pb.LeaseLeasesResponse) { r.Leases = withoutLast(r.Leases) })},
	{"lease-list-phantom", "LeaseLeases lists a lease that was never granted", always, response(func(_ *pb.LeaseLeasesRequest, r *pb.LeaseLeasesResponse) {
		r.Leases = append(r.Leases, &pb.LeaseStatus{ID: 0x5eeded})
	})},

	{"lock-not-exclusive", "Lock returns without waiting for the holder", 5, around(lockWithoutWaiting)},
	{"unlock-not-applied", "Unlock is acknowledged but not applied", 9, acknowledge[*v3lockpb.UnlockRequest](func(s *seed) *v3lockpb.UnlockResponse {
		return &v3lockpb.UnlockResponse{Header: s.header()}
	})},
}

// sweep visits every lease periodically while this member is the leader. Expiry
// involves no request, so an interceptor cannot change it.
func sweep(visit func(*seed, *pb.LeaseTimeToLiveResponse)) effect {
	return effect{background: func(s *seed) {
		for range time.Tick(sweepInterval) {
			if s.server.Leader() != s.server.MemberID() {
				continue
			}
			for _, id := range leaseIDs(s) {
				if l, err := s.server.LeaseTimeToLive(context.Background(), &pb.LeaseTimeToLiveRequest{ID: id}); err == nil {
					visit(s, l)
				}
			}
		}
	}}
}

func leaseIDs(s *seed) (ids []int64) {
	resp, _ := s.server.LeaseLeases(context.Background(), &pb.LeaseLeasesRequest{})
	for _, l := range resp.GetLeases() {
		ids = append(ids, l.ID)
	}
	return ids
}

func grantLonger(c grantCall) (*pb.LeaseGrantResponse, error) {
	const hour = 3600
	resp, err := c.send(&pb.LeaseGrantRequest{ID: c.req.ID, TTL: c.req.TTL + hour})
	if err == nil {
		c.acted()
		resp.TTL -= hour
	}
	return resp, err
}

func renewAtEnd(s *seed, l *pb.LeaseTimeToLiveResponse) {
	if l.TTL == 0 {
		if _, err := s.server.LeaseRenew(context.Background(), lease.LeaseID(l.ID)); err == nil {
			s.acted()
		}
	}
}

func revoke(s *seed, id int64) {
	if _, err := s.server.LeaseRevoke(context.Background(), &pb.LeaseRevokeRequest{ID: id}); err == nil {
		s.acted()
	}
}

// beforeRevoke changes one key of a lease that has several.
func beforeRevoke(change func(c revokeCall, key []byte) error) effect {
	return around(func(c revokeCall) (*pb.LeaseRevokeResponse, error) {
		l, _ := c.server.LeaseTimeToLive(c.ctx, &pb.LeaseTimeToLiveRequest{ID: c.req.ID, Keys: true})
		if len(l.GetKeys()) > 1 && c.due() && change(c, l.Keys[0]) == nil {
			c.acted()
		}
		return c.send(c.req)
	})
}

// timeToLive falsifies the description of a lease that exists.
func timeToLive(edit func(*pb.LeaseTimeToLiveResponse)) effect {
	return response(func(_ *pb.LeaseTimeToLiveRequest, r *pb.LeaseTimeToLiveResponse) {
		if r.TTL >= 0 {
			edit(r)
		}
	})
}

// unappliedKeepAlives answers the keep-alives of live leases itself.
type unappliedKeepAlives struct {
	grpc.ServerStream
	seed *seed
}

func (s *unappliedKeepAlives) RecvMsg(in any) error {
	for {
		if err := s.ServerStream.RecvMsg(in); err != nil {
			return err
		}
		id, header := in.(*pb.LeaseKeepAliveRequest).ID, s.seed.header()
		l, err := s.seed.server.LeaseTimeToLive(s.Context(), &pb.LeaseTimeToLiveRequest{ID: id})
		if err != nil || !s.seed.act() {
			return nil
		}
		// etcd receives and sends in one goroutine, so this cannot race with it.
		if err := s.SendMsg(&pb.LeaseKeepAliveResponse{Header: header, ID: id, TTL: l.GrantedTTL}); err != nil {
			return err
		}
	}
}

// lockWithoutWaiting creates the same key as etcd does, if the lock is held.
func lockWithoutWaiting(c lockCall) (*v3lockpb.LockResponse, error) {
	name := string(c.req.Name)
	queue, _ := c.server.Range(c.ctx, &pb.RangeRequest{Key: []byte(name + "/"), RangeEnd: []byte(name + "0"), CountOnly: true})
	if queue.GetCount() == 0 || c.req.Lease == 0 || !c.due() {
		return c.send(c.req)
	}
	key := fmt.Appendf(nil, "%s/%x", name, c.req.Lease)
	if _, err := c.server.Put(c.ctx, &pb.PutRequest{Key: key, Lease: c.req.Lease}); err != nil {
		return c.send(c.req)
	}
	c.acted()
	return &v3lockpb.LockResponse{Header: c.header(), Key: key}, nil
}
