package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"berth/state"
	"berth/test/support/tier"
)

// stopped creates a data directory with two snapshots and a log that begins after the older
// snapshot, and returns the content of the files.
func stopped(t *testing.T) (dir string, files map[string][]byte, want []byte, term uint64) {
	t.Helper()
	dir = t.TempDir()
	c := start(t, Config{Dir: dir})
	c.propose(initCluster(), system)
	short := c.raft.ReloadableConfig()
	short.TrailingLogs = 20
	if err := c.raft.ReloadConfig(short); err != nil {
		t.Fatal(err)
	}
	for i := range 150 {
		c.propose(createWorkspace(fmt.Sprintf("ws-%d", i)), admin)
		if i == 30 || i == 90 {
			if err := c.raft.Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
		}
	}
	want, term = bytesOf(t, c.cfg.Store), c.Status().Term
	c.kill()
	files = map[string][]byte{}
	err := filepath.WalkDir(filepath.Join(dir, "raft"), func(path string, d os.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() && d.Name() != ownerFile {
			files[path], err = os.ReadFile(path)
		}
		return err
	})
	if err != nil || len(files) != 5 {
		t.Fatalf("%d files, want the log and two of each snapshot: %v", len(files), err)
	}
	return dir, files, want, term
}

// Whatever bit of its files flips, and wherever a file is cut off, a server either starts with
// its complete state, or says what is damaged and what to do.
func TestCorruption(t *testing.T) {
	tier.Invariant(t)
	dir, files, want, term := stopped(t)
	times := 300
	if testing.Short() {
		times = 60
	}
	if os.Getenv("BERTH_TORTURE") != "" {
		times = 20_000
	}
	paths := slices.Sorted(maps.Keys(files))
	rng := rand.New(rand.NewPCG(1, 1))
	refused := map[string]int{}
	for range times {
		path := filepath.Join(dir, "raft", logFile)
		if rng.IntN(2) == 0 {
			path = paths[rng.IntN(len(paths))]
		}
		damaged, what := damage(rng, files[path])
		if err := os.WriteFile(path, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		what = strings.TrimPrefix(path, dir) + ": " + what
		synctest.Test(t, func(t *testing.T) {
			err := openIntact(t, what, dir, want, term)
			if err != nil {
				refused[filepath.Base(path)]++
				if !strings.Contains(err.Error(), shownRestoreAdvice) && !strings.Contains(err.Error(), "Check the disk") {
					t.Errorf("%s: the refusal doesn't say what to do: %v", what, err)
				}
			}
		})
		for path, content := range files { // undoes the damage and all writes of the server
			if err := os.WriteFile(path, content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	t.Logf("%d damages, refused: %v", times, refused)
	for _, name := range []string{logFile, "state.bin", "meta.json"} {
		if refused[name] == 0 {
			t.Errorf("no damage of %s was found", name)
		}
	}
}

// damage flips a bit or cuts the file off. Half of the flips are in the headers of pages of the
// log.
func damage(rng *rand.Rand, content []byte) ([]byte, string) {
	if rng.IntN(6) == 0 {
		n := rng.IntN(len(content))
		return content[:n], fmt.Sprintf("cut to %d of %d bytes", n, len(content))
	}
	at := rng.IntN(len(content))
	if page := os.Getpagesize(); len(content) > page && rng.IntN(2) == 0 {
		at = at/page*page + rng.IntN(64)
	}
	bit := rng.IntN(8)
	out := bytes.Clone(content)
	out[at] ^= 1 << bit
	return out, fmt.Sprintf("bit %d of byte %d", bit, at)
}

// openIntact returns why a server doesn't start or stops again. A server without an error must
// have the complete state.
func openIntact(t *testing.T, what, dir string, want []byte, term uint64) error {
	store := state.New()
	c, err := Open(Config{Dir: dir, NodeID: testNode, Store: store})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- c.Run(ctx) }()
	select {
	case <-c.Ready():
		err = errors.Join(c.Close(), <-ended) // without a new snapshot, which the next start would use
	case err = <-ended:
	}
	if err != nil {
		return err
	}
	if !bytes.Equal(bytesOf(t, store), want) {
		t.Errorf("%s: it started and something is missing", what)
	}
	if now := c.Status().Term; now <= term {
		t.Errorf("%s: it voted in term %d again", what, now)
	}
	return nil
}
