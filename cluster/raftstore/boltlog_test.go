package raftstore

import (
	"bytes"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

func openTestStore(t *testing.T, dir string) *Store {
	t.Helper()
	s, err := Open(dir, "node-1", hclog.NewNullLogger(), &firstError{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func testEntries(from, to uint64) (all []*raft.Log) {
	for i := from; i <= to; i++ {
		all = append(all, testEntry(i))
	}
	return all
}

// checkEntries checks that a log has exactly the entries between two indexes; 0, 0 is an empty log.
func checkEntries(t *testing.T, s *Store, from, to uint64) {
	t.Helper()
	first, err1 := s.FirstIndex()
	last, err2 := s.LastIndex()
	if err := errors.Join(err1, err2); err != nil || first != from || last != to {
		t.Errorf("the log has entries %d to %d, want %d to %d: %v", first, last, from, to, err)
		return
	}
	for i := from; i <= to && i > 0; i++ {
		var got raft.Log
		if err := s.GetLog(i, &got); err != nil || got.Index != i || got.Type != raft.LogCommand ||
			!bytes.Equal(got.Data, testEntry(i).Data) || got.Extensions != nil {
			t.Errorf("entry %d is %+v: %v", i, got, err)
		}
	}
	for _, i := range []uint64{from - 1, to + 1} {
		if err := s.GetLog(i, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("entry %d: %v", i, err)
		}
	}
}

// Each change of the log is present at once and after the next start.
func TestChangesOfLog(t *testing.T) {
	dir := t.TempDir()
	s := openTestStore(t, dir)
	if err := s.SetUint64(termKey, 3); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		name     string
		change   func(s *Store) error
		from, to uint64
	}{
		{"entries", func(s *Store) error { return s.StoreLogs(testEntries(1, 100)) }, 1, 100},
		{"older entries deleted after a snapshot", func(s *Store) error { return s.DeleteRange(1, 40) }, 41, 100},
		{"entries of an older leader deleted", func(s *Store) error { return s.DeleteRange(90, 100) }, 41, 89},
		{"entries of the next leader", func(s *Store) error { return s.StoreLogs(testEntries(90, 95)) }, 41, 95},
		{"no entries", func(s *Store) error { return s.StoreLogs(nil) }, 41, 95},
		{"entries after a snapshot from the leader", func(s *Store) error { return s.StoreLogs(testEntries(500, 510)) }, 500, 510},
		{"all deleted", func(s *Store) error { return s.DeleteRange(500, 510) }, 0, 0},
		{"a new log", func(s *Store) error { return s.StoreLog(testEntry(511)) }, 511, 511},
	} {
		t.Log(step.name)
		if err := step.change(s); err != nil {
			t.Fatal(err)
		}
		checkEntries(t, s, step.from, step.to)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		log, err := openBoltLog(filepath.Join(s.dir, logFile)) // without checkHistory: there is no snapshot
		if err != nil {
			t.Fatal(err)
		}
		s.log = log
		checkEntries(t, s, step.from, step.to)
		if term, err := s.GetUint64(termKey); err != nil || term != 3 {
			t.Errorf("the term is %d: %v", term, err)
		}
	}
}

// A log with entries needs term and vote with their checksum.
func TestDamagedTermAndVote(t *testing.T) {
	for name, sealed := range map[string][]byte{"missing": nil, "too short": []byte("{}"), "a wrong checksum": []byte("{}1234")} {
		path := filepath.Join(t.TempDir(), logFile)
		l, err := openBoltLog(path)
		if err != nil {
			t.Fatal(err)
		}
		if sealed != nil {
			err = l.BoltStore.Set(valuesKey, sealed)
		}
		if err := errors.Join(err, l.StoreLogs(testEntries(1, 1)), l.Close()); err != nil {
			t.Fatal(err)
		}
		if _, err := openBoltLog(path); !errors.Is(err, ErrUntrusted) || !strings.Contains(err.Error(), "term and vote") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The end of one snapshot doesn't remove another snapshot that is being written.
func TestTwoSnapshotsAtATime(t *testing.T) {
	s := openTestStore(t, t.TempDir())
	_, transport := raft.NewInmemTransport("")
	first, err1 := s.Snapshots().Create(1, 1, 1, raft.Configuration{}, 1, transport)
	second, err2 := s.Snapshots().Create(1, 2, 1, raft.Configuration{}, 1, transport)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(second.Cancel(), first.Close()); err != nil {
		t.Fatal(err)
	}
	if newest, err := s.snapshots.check(); err != nil || newest != 1 {
		t.Errorf("the newest snapshot ends at %d: %v", newest, err)
	}
}

// A log stays readable after the host has booted a kernel with another page size.
func TestLogWithOtherPageSize(t *testing.T) {
	for _, size := range []int{4 << 10, 16 << 10, 64 << 10} {
		path, options := filepath.Join(t.TempDir(), logFile), boltOptions()
		options.PageSize = size
		created, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options})
		if err != nil {
			t.Fatal(err)
		}
		l := &boltLog{BoltStore: created, values: map[string][]byte{}}
		if err := errors.Join(l.SetUint64(termKey, 3), l.StoreLogs(testEntries(1, 2000)), l.Close()); err != nil {
			t.Fatal(err)
		}
		if l, err = openBoltLog(path); err != nil {
			t.Fatalf("pages of %d bytes: %v", size, err)
		}
		if last, err := l.LastIndex(); errors.Join(err, l.Close()) != nil || last != 2000 {
			t.Errorf("pages of %d bytes: the last entry is %d: %v", size, last, err)
		}
	}
}
