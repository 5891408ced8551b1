package raftstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/test/support/need"
	"berth/test/support/tier"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

// modelLog is a log in memory, which a boltLog must equal.
type modelLog struct {
	first   uint64 // index of the first entry
	entries []string
	values  map[string]string
}

func (m *modelLog) last() uint64 { return m.first + uint64(len(m.entries)) - 1 }

var modelKeys = []string{string(termKey), voteTermKey, voteCandidateKey}

// describe returns the content of the log. Equal logs have equal descriptions.
func (m *modelLog) describe() string {
	var out strings.Builder
	for i, entry := range m.entries {
		fmt.Fprintf(&out, "%d:%s\n", m.first+uint64(i), entry)
	}
	for _, key := range modelKeys {
		fmt.Fprintf(&out, "%s=%s\n", key, m.values[key])
	}
	return out.String()
}

func describeLog(t *testing.T, l *boltLog) string {
	t.Helper()
	m := &modelLog{values: map[string]string{}}
	m.first, _ = l.FirstIndex()
	last, _ := l.LastIndex()
	for i := m.first; i <= last && i > 0; i++ {
		var entry raft.Log
		if err := l.GetLog(i, &entry); err != nil {
			t.Fatal(err)
		}
		m.entries = append(m.entries, string(entry.Data))
	}
	for _, key := range modelKeys {
		if value, err := l.Get([]byte(key)); err == nil {
			m.values[key] = string(value)
		}
	}
	return m.describe()
}

// change makes the same random change to both logs.
func (m *modelLog) change(rng *rand.Rand, l *boltLog) error {
	text := func(size int) string { return strings.Repeat(string(rune('a'+rng.IntN(26))), size) }
	switch rng.IntN(10) {
	case 0: // Raft deletes old entries after a snapshot
		if len(m.entries) < 2 {
			return nil
		}
		first, n := m.first, uint64(1+rng.IntN(len(m.entries)-1))
		m.first, m.entries = first+n, slices.Clone(m.entries[n:])
		return l.DeleteRange(first, first+n-1)
	case 1: // a new leader has other entries
		if len(m.entries) < 2 {
			return nil
		}
		from, last := m.last()-uint64(rng.IntN(len(m.entries)-1)), m.last()
		m.entries = m.entries[:from-m.first]
		return l.DeleteRange(from, last)
	case 2, 3, 4:
		key, value := modelKeys[rng.IntN(len(modelKeys))], text(8)
		if key == voteTermKey {
			delete(m.values, voteCandidateKey)
		}
		m.values[key] = value
		return l.Set([]byte(key), []byte(value))
	}
	var entries []*raft.Log
	for range 1 + rng.IntN(5) {
		data := text(rng.IntN(8000))
		m.entries = append(m.entries, data)
		entries = append(entries, &raft.Log{Index: m.last(), Term: 1, Data: []byte(data)})
	}
	return l.StoreLogs(entries)
}

// mixSectors returns the content of a disk after a power failure during a transaction: each sector is old or new.
// bbolt syncs the file before it writes a meta page.
func mixSectors(rng *rand.Rand, before, after []byte) []byte {
	const sector = 512
	mixed, metaPages := make([]byte, len(after)), 2*os.Getpagesize()
	copy(mixed, before)
	begin, end := metaPages, len(after)
	if rng.IntN(2) == 0 {
		copy(mixed[metaPages:], after[metaPages:])
		begin, end = 0, metaPages
	}
	newSectors := rng.Float64()
	for i := begin; i < end; i += sector {
		if rng.Float64() < newSectors {
			copy(mixed[i:], after[i:i+sector])
		}
	}
	return mixed
}

// TestPowerFailures makes random changes to a log. During and after each change, the power fails. The next
// start has all completed changes, and the last change completely or not at all.
func TestPowerFailures(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	disk := t.TempDir()
	if err := unix.Mount("test", disk, "tmpfs", 0, ""); err != nil { // a sync takes no time
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(disk, unix.MNT_DETACH) })
	rng, starts := rand.New(rand.NewPCG(5, 5)), 0
	// startWith returns the log after a start with a content of the disk.
	startWith := func(content []byte, allowed ...string) (l *boltLog, path string) {
		t.Helper()
		starts++
		path = filepath.Join(disk, fmt.Sprint(starts))
		err := os.WriteFile(path, content, 0o600)
		if err == nil {
			l, err = openBoltLog(path)
		}
		if err != nil {
			t.Fatalf("start %d: %v", starts, err)
		}
		if !slices.Contains(allowed, describeLog(t, l)) {
			t.Fatalf("start %d: the log has lost or changed an entry", starts)
		}
		return l, path
	}
	read := func(path string) []byte {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return content
	}
	m := &modelLog{first: 1, values: map[string]string{string(termKey): "1"}}
	l, path := startWith(nil, (&modelLog{}).describe())
	if err := l.Set(termKey, []byte("1")); err != nil {
		t.Fatal(err)
	}
	kept, changes := 0, 200
	if os.Getenv("BERTH_TORTURE") != "" {
		changes = 10_000
	}
	for range changes {
		before, complete := read(path), m.describe()
		if err := m.change(rng, l); err != nil {
			t.Fatal(err)
		}
		changed := m.describe()
		during, duringPath := startWith(mixSectors(rng, before, read(path)), complete, changed)
		if changed != complete && describeLog(t, during) == changed {
			kept++
		}
		restarted, restartedPath := startWith(read(path), changed)
		if rng.IntN(4) == 0 {
			l, restarted, path, restartedPath = restarted, l, restartedPath, path
		}
		if err := errors.Join(during.Close(), restarted.Close(), os.Remove(duringPath), os.Remove(restartedPath)); err != nil {
			t.Fatal(err)
		}
	}
	_ = l.Close()
	t.Logf("%d starts, %d interrupted changes were complete", starts, kept)
	if kept == 0 || kept == changes {
		t.Error("the test has missed a case")
	}
}
