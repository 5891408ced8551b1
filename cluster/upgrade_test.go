package cluster

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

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
