// Command covered-etcd is etcd with Go's statement counters. tools/etcd-coverage builds it.
//
// Go writes its counters only when a program exits by itself, and members are killed. So each member saves them twice a second.
package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime/coverage"
	"time"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

// directory is set by the linker.
var directory string

func main() {
	go saveCounters()
	etcdmain.Main(os.Args)
}

// saveCounters keeps one file for this process up to date, under a name that `go tool covdata` reads.
func saveCounters() {
	if coverage.WriteMetaDir(directory) != nil {
		return
	}
	meta, _ := filepath.Glob(filepath.Join(directory, "covmeta.*"))
	if len(meta) == 0 {
		return
	}
	name := fmt.Sprintf("%s/covcounters%s.%d.%d", directory, filepath.Ext(meta[0]), os.Getpid(), time.Now().UnixNano())
	draft := fmt.Sprintf("%s/draft.%d", directory, os.Getpid())
	for range time.Tick(500 * time.Millisecond) {
		var counters bytes.Buffer
		if coverage.WriteCounters(&counters) == nil && os.WriteFile(draft, counters.Bytes(), 0o644) == nil {
			_ = os.Rename(draft, name) // The next tick tries again.
		}
	}
}
