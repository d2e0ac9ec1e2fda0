// Command peers does what ticketcd does, with the libraries that people use in Go: `peers put` loads a cluster as etcd's own
// `benchmark put` does, `peers get` reads the same keys, `peers put-at-rate` is an application that fails over, and `peers porcupine` asks whether a history is
// linearizable. Each prints what it did as JSON.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	keys      = 10_000
	valueSize = 256
)

type measured struct {
	Operations    int64   `json:"operations"`
	Seconds       float64 `json:"seconds"`
	Failed        int64   `json:"failed"`
	OutageSeconds float64 `json:"outage_seconds"`
}

func main() {
	result, err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	json.NewEncoder(os.Stdout).Encode(result)
}

func run(arguments []string) (measured, error) {
	switch {
	case len(arguments) == 4 && slices.Contains([]string{"put", "get", "put-and-watch", "put-at-rate"}, arguments[0]):
		number, err := strconv.Atoi(arguments[2])
		if err != nil {
			return measured{}, err
		}
		length, err := time.ParseDuration(arguments[3])
		if err != nil {
			return measured{}, err
		}
		endpoints := strings.Split(arguments[1], ",")
		if arguments[0] == "put-at-rate" {
			return putAtRate(endpoints, number, length)
		}
		return load(endpoints, number, length, arguments[0])
	case len(arguments) == 2 && arguments[0] == "porcupine":
		return check(arguments[1])
	default:
		return measured{}, fmt.Errorf("usage: peers put|get|put-and-watch ENDPOINT,... CLIENTS DURATION | peers put-at-rate ENDPOINT,... PER_SECOND TIMEOUT | peers porcupine FILE")
	}
}

// load writes or reads from so many clients, which share one connection to each member, until the time is over. Watching, it also receives every write
// from every member.
func load(endpoints []string, clients int, length time.Duration, mode string) (measured, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var connections []*clientv3.Client
	for _, endpoint := range endpoints {
		connection, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, DialTimeout: 5 * time.Second})
		if err != nil {
			return measured{}, err
		}
		defer connection.Close()
		connections = append(connections, connection)
		if mode == "put-and-watch" {
			go func() {
				for range connection.Watch(ctx, "", clientv3.WithPrefix()) {
				}
			}()
		}
	}
	var completed atomic.Int64
	var group sync.WaitGroup
	failed := make(chan error, clients)
	began := time.Now()
	for client := range clients {
		group.Go(func() {
			connection := connections[client%len(connections)]
			value := strings.Repeat("v", valueSize)
			for time.Since(began) < length {
				key := fmt.Sprintf("peers/%08d", rand.IntN(keys))
				request := clientv3.OpPut(key, value)
				if mode == "get" {
					request = clientv3.OpGet(key)
				}
				if _, err := connection.Do(ctx, request); err != nil {
					failed <- err
					return
				}
				completed.Add(1)
			}
		})
	}
	group.Wait()
	seconds := time.Since(began).Seconds()
	select {
	case err := <-failed:
		return measured{}, err
	default:
		return measured{Operations: completed.Load(), Seconds: seconds}, nil
	}
}

// sighting is what a call learned of a ticket: the revision at which it was written last, by this call or before it.
type sighting struct {
	ticket   string
	revision int64
}

// growing is the question: can the calls on each ticket be put in an order in which revisions never fall, and which no clock contradicts?
var growing = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		tickets := map[string][]porcupine.Operation{}
		for _, operation := range history {
			ticket := operation.Input.(sighting).ticket
			tickets[ticket] = append(tickets[ticket], operation)
		}
		parts := make([][]porcupine.Operation, 0, len(tickets))
		for _, part := range tickets {
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() any { return int64(0) },
	Step: func(state, input, _ any) (bool, any) {
		revision := input.(sighting).revision
		return revision >= state.(int64), revision
	},
}

// check reads sightings, one a line: ticket, client, when it was sent, when it was answered, revision.
func check(path string) (measured, error) {
	file, err := os.Open(path)
	if err != nil {
		return measured{}, err
	}
	defer file.Close()
	var history []porcupine.Operation
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		var one sighting
		var operation porcupine.Operation
		if _, err := fmt.Sscan(lines.Text(), &one.ticket, &operation.ClientId, &operation.Call, &operation.Return, &one.revision); err != nil {
			return measured{}, err
		}
		operation.Input = one
		history = append(history, operation)
	}
	if err := lines.Err(); err != nil {
		return measured{}, err
	}
	began := time.Now()
	if !porcupine.CheckOperations(growing, history) {
		return measured{}, fmt.Errorf("the history is not linearizable")
	}
	return measured{Operations: int64(len(history)), Seconds: time.Since(began).Seconds()}, nil
}
