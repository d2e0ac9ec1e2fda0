// Four things that services do with etcd, each as it should be and with its usual bug. Any of them can run together:
//
//	ticketcd exec --instances 3 -- service-go [-buggy] leader mutex registration cache
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const (
	ttlSeconds = 5
	timeout    = 2 * time.Second
	pause      = 100 * time.Millisecond
)

var (
	buggy = flag.Bool("buggy", false, "make the usual mistake of each role")
	self  = os.Getenv("TICKETCD_INSTANCE")
	roles = map[string]func(*clientv3.Client) error{"leader": lead, "mutex": count, "registration": register, "cache": cache}
)

func main() {
	flag.Parse()
	endpoints := strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ",")
	etcd, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err != nil {
		log.Fatal(err)
	}
	if flag.NArg() == 0 {
		log.Fatal("name a role: leader, mutex, registration or cache")
	}
	for _, name := range flag.Args() {
		role, ok := roles[name]
		if !ok {
			log.Fatalf("there is no role %q", name)
		}
		go repeat(name, etcd, role)
		if name == "cache" {
			go repeat("publisher", etcd, publish)
		}
	}
	select {}
}

// repeat starts a role again after each error. A role that returns none is over.
func repeat(name string, etcd *clientv3.Client, role func(*clientv3.Client) error) {
	for err := role(etcd); err != nil; err = role(etcd) {
		log.Printf("%s: %v", name, err)
		time.Sleep(pause)
	}
}

// putIf fails if a compare does.
func putIf(etcd *clientv3.Client, key, value string, fence ...clientv3.Cmp) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	response, err := etcd.Txn(ctx).If(fence...).Then(clientv3.OpPut(key, value)).Commit()
	if err == nil && !response.Succeeded {
		return fmt.Errorf("fenced off from %s", key)
	}
	return err
}

// lead assigns work while it is the leader. The bug: it never looks at its session again.
func lead(etcd *clientv3.Client) error {
	session, err := concurrency.NewSession(etcd, concurrency.WithTTL(ttlSeconds))
	if err != nil {
		return err
	}
	defer session.Close()
	election := concurrency.NewElection(session, "/election")
	if err := election.Campaign(session.Ctx(), self); err != nil {
		return err
	}
	log.Print("leading")
	stillLeader := clientv3.Compare(clientv3.CreateRevision(election.Key()), "=", election.Rev())
	for round := 0; ; round++ {
		assignment := fmt.Sprintf("%s-%d", self, round)
		if *buggy {
			_ = putIf(etcd, "/assignment", assignment)
		} else if err := putIf(etcd, "/assignment", assignment, stillLeader); err != nil {
			return err
		}
		time.Sleep(pause)
	}
}

// count increments a counter under a lock. The bug: the write does not check that the lock is still held.
func count(etcd *clientv3.Client) error {
	session, err := concurrency.NewSession(etcd, concurrency.WithTTL(ttlSeconds))
	if err != nil {
		return err
	}
	defer session.Close()
	ctx := session.Ctx()
	mutex := concurrency.NewMutex(session, "/lock")
	for {
		if err := mutex.Lock(ctx); err != nil {
			return err
		}
		read, err := etcd.Get(ctx, "/counter")
		if err != nil {
			return err
		}
		counter := 0
		if len(read.Kvs) > 0 {
			counter, _ = strconv.Atoi(string(read.Kvs[0].Value))
		}
		fence := []clientv3.Cmp{mutex.IsOwner()}
		if *buggy {
			fence = nil
		}
		if err := putIf(etcd, "/counter", strconv.Itoa(counter+1), fence...); err != nil {
			return err
		}
		if err := mutex.Unlock(ctx); err != nil {
			return err
		}
		time.Sleep(pause)
	}
}

// register announces the instance under a lease. The bug: when the lease is gone, it does not register again.
func register(etcd *clientv3.Client) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	lease, err := etcd.Grant(ctx, ttlSeconds)
	if err != nil {
		return err
	}
	if _, err := etcd.Put(ctx, "/services/"+self, "127.0.0.1:"+os.Getenv("TICKETCD_PORT"), clientv3.WithLease(lease.ID)); err != nil {
		return err
	}
	renewals, err := etcd.KeepAlive(ctx, lease.ID)
	if err != nil {
		return err
	}
	for range renewals {
	}
	if *buggy {
		return nil
	}
	return fmt.Errorf("lease %x is gone", lease.ID)
}

// cache lists the configuration and follows its changes. The bug: when a compaction ends the watch, it does not start over.
func cache(etcd *clientv3.Client) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	list, err := etcd.Get(ctx, "/config/", clientv3.WithPrefix())
	if err != nil {
		return err
	}
	for response := range etcd.Watch(ctx, "/config/", clientv3.WithPrefix(), clientv3.WithRev(list.Header.Revision+1)) {
		err = response.Err()
	}
	if *buggy {
		return nil
	}
	return fmt.Errorf("the watch ended: %w", err)
}

// publish changes the configuration.
func publish(etcd *clientv3.Client) error {
	for {
		if err := putIf(etcd, "/config/"+self, time.Now().String()); err != nil {
			return err
		}
		time.Sleep(pause)
	}
}
