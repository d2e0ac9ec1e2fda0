// A ticket shop on etcd's Go client, for `ticketcd exec exec-shop -- ./shop-go naive|guarded`. Buyers buy one ticket after the
// other until the program is stopped. The two shops differ in one line: whether the transaction has compares.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type record = map[string]any

func main() {
	if len(os.Args) != 2 || (os.Args[1] != "naive" && os.Args[1] != "guarded") {
		log.Fatal("usage: shop-go naive|guarded")
	}
	etcd, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ","), Logger: zap.NewNop()})
	if err != nil {
		log.Fatal(err)
	}
	tickets, err := etcd.Get(context.Background(), "ticket:", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil || tickets.Count == 0 {
		log.Fatalf("no tickets for sale (error: %v)", err)
	}
	for buyer := range 16 {
		go func() {
			for {
				ticket := string(tickets.Kvs[rand.IntN(len(tickets.Kvs))].Key)
				// After an error the purchase may or may not have happened. It is not sent again.
				_ = buy(etcd, fmt.Sprint("buyer", buyer), ticket, os.Args[1] == "guarded")
				time.Sleep(20 * time.Millisecond)
			}
		}()
	}
	select {}
}

// buy sells one ticket, whose key is ticket:EVENT:TYPE, unless it is sold out or another buyer comes first.
func buy(etcd *clientv3.Client, user, ticketKey string, guarded bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	parts := strings.SplitN(ticketKey, ":", 3)
	var ticket, event record
	var purchases []record
	keys := []string{ticketKey, "event:" + parts[1], "purchase:" + user + ":" + parts[1]}
	values := []any{&ticket, &event, &purchases}

	read, err := etcd.Txn(ctx).Then(clientv3.OpGet(keys[0]), clientv3.OpGet(keys[1]), clientv3.OpGet(keys[2])).Commit()
	if err != nil {
		return err
	}
	var unchanged []clientv3.Cmp
	for i, response := range read.Responses {
		var revision int64 // That of a key that does not exist is 0.
		for _, kv := range response.GetResponseRange().Kvs {
			revision = kv.ModRevision
			if err := json.Unmarshal(kv.Value, values[i]); err != nil {
				return err
			}
		}
		unchanged = append(unchanged, clientv3.Compare(clientv3.ModRevision(keys[i]), "=", revision))
	}
	if ticket["current_quantity"].(float64) < 1 {
		return nil
	}

	ticket["current_quantity"] = ticket["current_quantity"].(float64) - 1
	event["current_quantity"] = event["current_quantity"].(float64) - 1
	bought := record{"type": parts[2], "quantity": 1, "price": ticket["price"]}
	id := fmt.Sprintf("%016x", rand.Uint64())
	purchases = append(purchases, record{"id": id, "date": time.Now().Format("02-01-2006 15:04"), "tickets": []record{bought}})
	var puts []clientv3.Op
	for i, value := range values {
		text, err := json.Marshal(value)
		if err != nil {
			return err
		}
		puts = append(puts, clientv3.OpPut(keys[i], string(text)))
	}
	write := etcd.Txn(ctx)
	if guarded {
		write = write.If(unchanged...)
	}
	_, err = write.Then(puts...).Commit()
	return err
}
