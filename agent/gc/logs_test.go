package gc

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"berth/model/oci"
	"berth/test/support/tier"
)

func TestLogsToRemove(t *testing.T) {
	now := time.Now()
	logOf := func(workspace, run string, size int64, age time.Duration) endedLog {
		return endedLog{workspace: workspace, run: run, size: size, ended: now.Add(-age)}
	}
	for _, test := range []struct {
		name  string
		logs  []endedLog
		space int64
		want  string
	}{
		{"nothing", nil, 0, ""},
		{"just enough space", []endedLog{logOf("a", "1", 5, 2), logOf("a", "2", 5, 1)}, 10, ""},
		{"the oldest goes first", []endedLog{logOf("a", "1", 5, 1), logOf("a", "2", 5, 2)}, 9, "2"},
		{"no space", []endedLog{logOf("a", "1", 5, 1), logOf("b", "2", 5, 2)}, 0, "1 2"},
		{"many logs don't displace those of another workspace", []endedLog{
			logOf("quiet", "old", 8, time.Hour), logOf("loud", "1", 5, 4), logOf("loud", "2", 5, 3), logOf("loud", "3", 5, 2), logOf("loud", "4", 5, 1),
		}, 20, "1 2"},
		{"equal shares at last", []endedLog{logOf("a", "1", 5, 4), logOf("a", "2", 5, 3), logOf("b", "3", 5, 2), logOf("b", "4", 5, 1)}, 10, "1 3"},
		{"the cluster decides about old logs", []endedLog{logOf("a", "1", 5, 1000*24*time.Hour)}, 100, ""},
	} {
		if got := strings.Join(logsToRemove(test.logs, test.space), " "); got != test.want {
			t.Errorf("%s: removed %q, want %q", test.name, got, test.want)
		}
	}
}

// TestRemoveLogs checks that the collector reads the workspaces and sizes of logs, and that a small file
// counts with minLogSize.
func TestRemoveLogs(t *testing.T) {
	tier.Invariant(t)
	t.Run("two workspaces", func(t *testing.T) {
		testRemoveLogs(t, func(name string) oci.Scope { return oci.Scope{Workspace: name, Owner: "anna"} })
	})
	t.Run("two colleagues", func(t *testing.T) {
		testRemoveLogs(t, func(name string) oci.Scope { return oci.Scope{Workspace: "lab", Owner: name} })
	})
}

func testRemoveLogs(t *testing.T, ownerOf func(name string) oci.Scope) {
	dir := t.TempDir()
	c := New(Config{LogDir: dir, Runs: noRuns{}, Log: slog.New(slog.DiscardHandler), MaxLogBytes: 4*minLogSize + 1})
	for _, log := range []struct{ owner, run string }{{"quiet", "q"}, {"loud", "l1"}, {"loud", "l2"}, {"loud", "l3"}} {
		path := filepath.Join(dir, log.run+".log")
		for _, name := range []string{path, path + ".1"} {
			if err := os.WriteFile(name, []byte("x"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		c.AddEndedLog(log.run, ownerOf(log.owner))
	}
	c.enforceLogQuota()
	if c.LogProblem() == "" {
		t.Error("logs are deleted early without a warning")
	}
	entries, err := os.ReadDir(dir)
	var names []string
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	if got := strings.Join(names, " "); err != nil || got != "l3.log l3.log.1 q.log q.log.1" {
		t.Errorf("the logs are %s, %v", got, err)
	}
}

// An id from the cluster must not name other files than the logs of one run.
func TestIDsOfLogs(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{"other.log": {}, "logs/run-1.log": {}}); err != nil {
		t.Fatal(err)
	}
	New(Config{LogDir: filepath.Join(dir, "logs")}).deleteLogs([]string{"", ".", "..", "*", "run", "../other"})
	if err := fstest.TestFS(os.DirFS(dir), "other.log", "logs/run-1.log"); err != nil {
		t.Error(err)
	}
}
