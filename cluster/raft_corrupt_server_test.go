package cluster

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// restartConfig returns the configuration for starting a stopped server again.
func (r *testServer) restartConfig() Config {
	cfg := r.cfg
	cfg.Store, cfg.Listen = state.New(), r.Address()
	return cfg
}

// Servers A and B have committed an entry, then B's log is damaged, A stops, and B comes back
// with C. With its damaged log, B could elect a leader without the entry. So B must refuse to
// start, even after its log was moved away, and tell how B can join again.
func TestCorruptServerDoesNotVote(t *testing.T) {
	tier.Invariant(t)
	onMemnet(t, func(t *testing.T) {
		all := startThree(t)
		a := leader(t, all)
		b, c := without(all, a)[0], without(all, a)[1]
		cfgA, cfgB, cfgC := a.restartConfig(), b.restartConfig(), c.restartConfig()
		c.stop()
		a.propose(createWorkspace("ws-rots"), admin)
		b.stop()
		corrupt(t, filepath.Join(cfgB.Dir, "raft", logFile), "ws-rots")
		a.stop()

		c = startUnready(t, cfgC)
		refuses := func(why string) {
			t.Helper()
			cfg := cfgB
			cfg.Store = state.New()
			_, err := Open(cfg)
			if err == nil || !strings.Contains(err.Error(), why) || !strings.Contains(err.Error(), "Run berthd rejoin") ||
				strings.Contains(err.Error(), shownRestoreAdvice) {
				t.Errorf("want a refusal with %q and the way back, got %v", why, err)
			}
		}
		refuses("checksum mismatch")
		if err := os.Rename(filepath.Join(cfgB.Dir, "raft"), filepath.Join(cfgB.Dir, "raft-old")); err != nil {
			t.Fatal(err)
		}
		refuses("is missing")

		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, err := c.Consistent(ctx)
		wantCode(t, err, model.CodeUnavailable)

		startUnready(t, cfgA)
		if view, err := c.Consistent(context.Background()); err != nil || view.Workspace("ws-rots") == nil {
			t.Errorf("what two servers had acknowledged is gone: %v", err)
		}
	})
}

// corrupt flips a bit wherever the file contains the text.
func corrupt(t *testing.T, path, text string) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for at := 0; ; found++ {
		i := bytes.Index(content[at:], []byte(text))
		if i < 0 {
			break
		}
		at += i + 1
		content[at] ^= 1
	}
	if err := os.WriteFile(path, content, 0o600); err != nil || found == 0 {
		t.Fatalf("%q was found %d times in %s: %v", text, found, path, err)
	}
}

// A server with a failing disk ends with the reason, whether it leads or not, and the other
// servers go on.
func TestFailedWriteEndsOneOfThree(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		for _, leads := range []bool{false, true} {
			all := startThree(t)
			failing := leader(t, all)
			if !leads {
				failing = without(all, failing)[0]
			}
			if err := failing.stores.Close(); err != nil {
				t.Fatal(err)
			}
			rest := without(all, failing)
			rest[0].propose(createWorkspace("ws-1"), admin)
			if err := <-failing.ended; err == nil || !strings.Contains(err.Error(), "database not open") || !strings.Contains(err.Error(), "Check the disk") {
				t.Errorf("Run of the server that can't write ended with %v", err)
			}
			if view, err := rest[1].Consistent(context.Background()); err != nil || view.Workspace("ws-1") == nil {
				t.Errorf("without it, the others lack what was acknowledged: %v", err)
			}
		}
	})
}
