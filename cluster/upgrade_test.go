package cluster

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/cluster/keyring"
	"berth/state"
)

// An upgrade that fails between the two logs leaves a server that doesn't start empty, and that says how to go on.
func TestInterruptedUpgrade(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, raftSubdir), 0o700); err != nil {
		t.Fatal(err)
	}

	// This draft has no files, so the installation fails after it has moved the old log.
	draft := &Draft{dataDir: dir, stop: func() error { return nil }}
	if _, err := draft.InstallUpgrade(); err == nil || HasLog(dir) {
		t.Fatalf("InstallUpgrade wasn't interrupted between the logs: %v", err)
	}

	_, err := Open(Config{Dir: dir, NodeID: "node", Store: state.New(), Log: slog.New(slog.DiscardHandler)})
	if err == nil || !strings.Contains(err.Error(), "berthd upgrade SNAPSHOT") || strings.Contains(err.Error(), "empty cluster") {
		t.Errorf("the next start gave %v", err)
	}
}

// A draft has no nodes until its snapshot has been loaded, which can take minutes. If it raised its version meanwhile,
// the restored cluster would lock out the nodes that aren't upgraded yet.
func TestDraftKeepsItsVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		if _, err := keyring.Open(filepath.Join(dir, keysFile)); err != nil {
			t.Fatal(err)
		}
		draft, err := OpenUpgradeDraft(t.Context(), dir, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		defer draft.Discard()

		if _, err := draft.Propose(t.Context(), initFirstVersion(), system); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if version := draft.View().Cluster().Version; version != 1 {
			t.Errorf("the draft has raised its version to %d", version)
		}
	})
}
