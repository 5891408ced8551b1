package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	"golang.org/x/sync/errgroup"

	"berth/state"
)

var (
	writeRounds = sized(7, 1)
	writeFor    = sized(250*time.Millisecond, 50*time.Millisecond) // length of a round
)

// measureWrites measures small commands per second on a single voter with a disk. In
// alternating rounds, the same measurement runs on plain Raft with entries of the same size,
// the same store and settings, and an empty state machine. Then both measurements run with
// three voters.
func (h *host) measureWrites(ctx context.Context) (results []result, err error) {
	size, err := entrySize()
	if err != nil {
		return nil, err
	}
	alone, err := openServer(filepath.Join(h.dir, "raft-berth"), "alone", "")
	if err != nil {
		return nil, err
	}
	results, err = h.compareWrites(ctx, "1 server", voters{alone}, 1, make([]byte, size))
	if err != nil {
		return nil, errors.Join(err, alone.close())
	}
	if err := alone.close(); err != nil {
		return nil, err
	}
	three, err := h.openVoters(ctx, "raft-voters")
	if err != nil {
		return nil, err
	}
	more, err := h.compareWrites(ctx, "3 servers", three, 3, make([]byte, size))
	return append(results, more...), errors.Join(err, three.close())
}

func (h *host) compareWrites(ctx context.Context, what string, ours voters, count int, entry []byte) (results []result, err error) {
	if count == 1 {
		if err := ours[0].waitForCluster(ctx); err != nil {
			return nil, err
		}
	}
	bare, err := openBare(filepath.Join(h.dir, "bare-"+strconv.Itoa(count)), count, entry)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, bare.close()) }()
	for _, clients := range []int{1, 8, 16, 256} {
		var value, baseline []float64
		for range writeRounds {
			b, err := writesPerSecond(ctx, clients, bare.write)
			if err != nil {
				return nil, fmt.Errorf("bare Raft: %w", err)
			}
			v, err := writesPerSecond(ctx, clients, ours.leader().write)
			if err != nil {
				return nil, err
			}
			value, baseline = append(value, v), append(baseline, b)
		}
		slices.Sort(value)
		slices.Sort(baseline)
		name := fmt.Sprintf("Write throughput (%s, %s)", what, clientCount(clients))
		results = append(results, newResult(name, value[writeRounds/2], "/s").beside(baseline[writeRounds/2]).ratioAtLeast(0.9))
	}
	return results, nil
}

// writesPerSecond runs parallel clients for one round and returns their writes per second.
func writesPerSecond(ctx context.Context, clients int, write func(context.Context) error) (float64, error) {
	var done atomic.Int64
	began := time.Now()
	group, ctx := errgroup.WithContext(ctx)
	for range clients {
		group.Go(func() error {
			for time.Since(began) < writeFor && ctx.Err() == nil {
				if err := write(ctx); err != nil {
					return err
				}
				done.Add(1)
			}
			return nil
		})
	}
	err := group.Wait()
	return float64(done.Load()) / time.Since(began).Seconds(), err
}

// smallCommand returns a command that doesn't increase the size of the state.
func smallCommand() *state.UpdateWorkspace {
	text := "a description of some length, as people write them into such fields, with a word or two about why it is there"
	return &state.UpdateWorkspace{ID: "lab", Description: &text}
}

func (s *server) write(ctx context.Context) error {
	_, err := s.Propose(ctx, smallCommand(), user(""))
	return err
}

// entrySize returns the size in bytes of a log entry with smallCommand.
func entrySize() (int, error) {
	entry, err := state.Encode(smallCommand(), user(uuid.NewString()), time.Now())
	return len(entry), err
}

// bareRaft is a group of voters with the settings and the store of package cluster, but without
// TLS.
type bareRaft struct {
	voters []*bareVoter
	leader *raft.Raft
	entry  []byte
}

type bareVoter struct {
	raft  *raft.Raft
	store *raftboltdb.BoltStore
}

func openBare(dir string, count int, entry []byte) (*bareRaft, error) {
	b := &bareRaft{entry: entry}
	leads := make(chan *raft.Raft, count)
	var all raft.Configuration
	var transports []raft.Transport
	for i := range count {
		t, err := raft.NewTCPTransportWithLogger("127.0.0.1:0", nil, 3, 2*time.Second, hclog.NewNullLogger())
		if err != nil {
			return nil, err
		}
		transports = append(transports, t)
		all.Servers = append(all.Servers, raft.Server{ID: raft.ServerID(strconv.Itoa(i)), Address: t.LocalAddr()})
	}
	for i, t := range transports {
		if err := b.open(filepath.Join(dir, strconv.Itoa(i)), all.Servers[i].ID, all, t, leads); err != nil {
			return nil, errors.Join(err, b.close())
		}
	}
	b.leader = <-leads
	return b, nil
}

func (b *bareRaft) open(dir string, id raft.ServerID, all raft.Configuration, t raft.Transport, leads chan<- *raft.Raft) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	store, err := raftboltdb.New(raftboltdb.Options{
		Path:        filepath.Join(dir, "raft.db"),
		BoltOptions: &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType},
	})
	if err != nil {
		return err
	}
	v := &bareVoter{store: store}
	b.voters = append(b.voters, v)
	log := hclog.NewNullLogger()
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(dir, 2, log)
	if err != nil {
		return err
	}
	won := make(chan bool, 8)
	conf := raft.DefaultConfig()
	conf.LocalID = id
	conf.HeartbeatTimeout, conf.ElectionTimeout, conf.LeaderLeaseTimeout = 200*time.Millisecond, 200*time.Millisecond, 150*time.Millisecond
	conf.CommitTimeout = 50 * time.Millisecond
	conf.BatchApplyCh, conf.MaxAppendEntries = true, 512
	conf.SnapshotInterval, conf.SnapshotThreshold, conf.TrailingLogs = 15*time.Second, 4096, 4096
	conf.NotifyCh, conf.Logger = won, log
	if err := raft.BootstrapCluster(conf, store, store, snapshots, t, all); err != nil {
		return err
	}
	if v.raft, err = raft.NewRaft(conf, nothing{}, store, store, snapshots, t); err != nil {
		return err
	}
	go func() {
		if <-won {
			leads <- v.raft
		}
	}()
	return nil
}

// write applies an entry. If the leader was too busy to remain leader, write retries on the new
// leader.
func (b *bareRaft) write(ctx context.Context) error {
	for leader := b.leader; ; {
		err := leader.Apply(b.entry, 0).Error()
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(time.Millisecond)
		for _, v := range b.voters {
			if v.raft.State() == raft.Leader {
				leader = v.raft
			}
		}
	}
}

func (b *bareRaft) close() (err error) {
	for _, v := range b.voters {
		if v.raft != nil {
			err = errors.Join(err, v.raft.Shutdown().Error())
		}
		err = errors.Join(err, v.store.Close())
	}
	return err
}

// nothing is an empty state machine.
type nothing struct{}

func (nothing) Apply(*raft.Log) any                  { return nil }
func (nothing) ApplyBatch(entries []*raft.Log) []any { return make([]any, len(entries)) }
func (nothing) Snapshot() (raft.FSMSnapshot, error)  { return nothing{}, nil }
func (nothing) Restore(r io.ReadCloser) error        { return r.Close() }
func (nothing) Persist(sink raft.SnapshotSink) error { return sink.Close() }
func (nothing) Release()                             {}
