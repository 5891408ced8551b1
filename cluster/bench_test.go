package cluster

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"berth/cluster/digest"
	"berth/cluster/raftstore"
	"berth/state"
)

var benchWriters = []int{1, 16, 256}

// runWriters calls call b.N times, from a number of goroutines.
func runWriters(b *testing.B, writers int, call func(n int)) {
	b.ReportAllocs()
	work := make(chan int, b.N)
	for n := range b.N {
		work <- n
	}
	close(work)
	var wg sync.WaitGroup
	b.ResetTimer()
	for range writers {
		wg.Go(func() {
			for n := range work {
				call(n)
			}
		})
	}
	wg.Wait()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "writes/s")
}

// Compare BenchmarkPropose with BenchmarkBareRaft, which has the same store and entries of the
// same size, once with an empty FSM and once with the replicated state.
func BenchmarkPropose(b *testing.B) {
	for _, writers := range benchWriters {
		b.Run(fmt.Sprint(writers), func(b *testing.B) {
			c := start(b, Config{Dir: b.TempDir()})
			c.propose(initCluster(), system)
			runWriters(b, writers, func(int) {
				if _, err := c.Propose(context.Background(), benchCommand(), admin); err != nil {
					b.Error(err)
				}
			})
		})
	}
}

// benchCommand returns a write of typical size that doesn't make the state larger.
func benchCommand() *state.UpdateWorkspace {
	text := "a description of some length, as people write them into such fields, with a word or two about why it is there"
	return &state.UpdateWorkspace{ID: "ws-default", Description: &text}
}

type nullFSM struct{ raft.FSM }

func (nullFSM) Apply(*raft.Log) any                  { return nil }
func (nullFSM) ApplyBatch(entries []*raft.Log) []any { return make([]any, len(entries)) }

func BenchmarkBareRaft(b *testing.B) {
	for _, writers := range benchWriters {
		b.Run(fmt.Sprintf("nothing/%d", writers), func(b *testing.B) { benchBareRaft(b, writers, nullFSM{}) })
	}
	for _, writers := range benchWriters {
		b.Run(fmt.Sprintf("state/%d", writers), func(b *testing.B) {
			benchBareRaft(b, writers, &fsm{store: state.New(), fatal: newFatalError(), digests: digest.NewDigester(10*time.Second, nil)})
		})
	}
}

func benchBareRaft(b *testing.B, writers int, machine raft.FSM) {
	cfg, leaderCh := Config{NodeID: testNode}.withDefaults(), make(chan bool, 8)
	stores, err := raftstore.Open(filepath.Join(b.TempDir(), "raft"), testNode, raftLogger(cfg.Log), newFatalError())
	if err != nil {
		b.Fatal(err)
	}
	conf, trans := cfg.raftConfig(leaderCh), newInmemTransport(testNode)
	if err := stores.Bootstrap(conf, trans); err != nil {
		b.Fatal(err)
	}
	bare, err := raft.NewRaft(conf, machine, stores, stores, stores.Snapshots(), trans)
	if err != nil {
		b.Fatal(err)
	}
	<-leaderCh
	write := func(cmd state.Command, by state.Caller) {
		entry, err := state.Encode(cmd, by, time.Now())
		if err == nil {
			err = bare.Apply(entry, 0).Error()
		}
		if err != nil {
			b.Error(err)
		}
	}
	write(initCluster(), system)
	runWriters(b, writers, func(n int) {
		by := admin
		by.RequestID = fmt.Sprintf("0192d3a0-0000-7000-8000-%012d", n)
		write(benchCommand(), by)
	})
	b.StopTimer()
	if err := bare.Shutdown().Error(); err != nil {
		b.Error(err)
	}
	if err := stores.Close(); err != nil {
		b.Error(err)
	}
}
