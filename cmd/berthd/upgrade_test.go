package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"berth/cluster"
	"berth/cluster/raftstore"
	"berth/model/snapshotfile"
	"berth/state/format0"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newFormat0Dir unpacks the cluster's files of a single node of format 0, and its snapshot file. The node was filled as
// in test/releases.TestFormat0SingleNode, and killed. Its berthd was built without a name.
func newFormat0Dir(t *testing.T) (dir, snapshot string) {
	t.Helper()
	dir = t.TempDir()
	out, err := exec.CommandContext(t.Context(), "tar", "-C", dir, "--no-same-owner", "-xzf", "testdata/format0.tar.gz").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir, filepath.Join(dir, "upgrade.snapshot")
}

// runOn runs berthd on a data directory, and returns its exit code and output.
func runOn(t *testing.T, dir string, args ...string) (int, string) {
	t.Helper()
	if !slices.Contains(args, "--config") {
		args = append(args, "--config", "/dev/null")
	}
	var out strings.Builder
	code := run(t.Context(), append(args, "--data-dir", dir), &out, &out)
	return code, out.String()
}

// describeFiles returns the mode, modification time and checksum of everything in dir.
func describeFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	noError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		noError(t, err)
		info, err := entry.Info()
		noError(t, err)

		var content []byte
		if !entry.IsDir() {
			content, err = os.ReadFile(filepath.Join(dir, name))
		}
		files[name] = fmt.Sprintf("%s %s %x", info.Mode(), info.ModTime(), sha256.Sum256(content))
		return err
	}))
	return files
}

// compactLog replaces the Raft log in dir with a Raft snapshot of the state in a snapshot file.
func compactLog(t *testing.T, dir, snapshot string) {
	t.Helper()
	content, err := os.ReadFile(snapshot)
	noError(t, err)
	state, err := snapshotfile.Open(bytes.NewReader(content))
	noError(t, err)

	raftDir := filepath.Join(dir, "raft")
	noError(t, os.RemoveAll(raftDir))
	store, err := raftstore.Open(raftDir, "node", hclog.NewNullLogger(), noFailure{})
	noError(t, err)

	_, transport := raft.NewInmemTransport("")
	sink, err := store.Snapshots().Create(raft.SnapshotVersionMax, 100, 2, raft.Configuration{}, 1, transport)
	noError(t, err)
	_, err = io.Copy(sink, state)
	noError(t, errors.Join(err, sink.Close(), store.Close()))
}

func nameRelease(t *testing.T, dir, release string) {
	t.Helper()
	text := fmt.Appendf(nil, `{"cluster_version": 1, "berthd": %q}`, release)
	noError(t, os.WriteFile(filepath.Join(dir, dataVersionFile), text, 0o600))
}

// Each command that opens the data directory prints the steps and changes nothing, whichever mark the directory has.
func TestFormat0IsRefused(t *testing.T) {
	withLog, _ := newFormat0Dir(t)
	withSnapshot, snapshot := newFormat0Dir(t)
	compactLog(t, withSnapshot, snapshot)
	withName := newServerDir(t)
	nameRelease(t, withName, format0.Commit)

	for mark, dir := range map[string]string{"log": withLog, "Raft snapshot": withSnapshot, "name": withName} {
		before := describeFiles(t, dir)
		for _, command := range [][]string{
			{"run"},
			{"recover", "--yes"},
			{"rejoin"},
			{"join", "server.invalid:7181"},
			{"connect", "server.invalid:7181"},
			{"restore", t.TempDir(), "--yes", "--key-file", filepath.Join(withLog, "secret.key")},
			{"config", "check"},
		} {
			code, out := runOn(t, dir, command...)
			if code == 0 || !strings.Contains(out, upgradeSteps) || strings.Contains(out, "newer") {
				t.Errorf("berthd %s, with the mark in the %s: exit code %d: %s", command[0], mark, code, out)
			}
			if after := describeFiles(t, dir); !maps.Equal(before, after) {
				t.Fatalf("berthd %s has changed the files:\nbefore: %v\nafter: %v", command[0], before, after)
			}
		}
	}
}

// The installer checks the config while the old berthd is running. The example config of format 0 doesn't hide the steps.
func TestFormat0Config(t *testing.T) {
	dir, _ := newFormat0Dir(t)
	log, err := os.Open(filepath.Join(dir, "raft", "raft.db"))
	noError(t, err)
	defer log.Close()
	noError(t, syscall.Flock(int(log.Fd()), syscall.LOCK_EX))

	file := filepath.Join(t.TempDir(), "berthd.toml")
	noError(t, os.WriteFile(file, []byte("ssh_listen = ''\n[gpu]\nmig_on_demand = false\n[history]\nevents_dir = ''\n"), 0o600))

	code, out := runOn(t, dir, "config", "check", "--config", file)
	for _, want := range []string{"Delete ssh_listen:", "Delete mig_on_demand:", "Delete events_dir:", upgradeSteps} {
		if code == 0 || !strings.Contains(out, want) {
			t.Errorf("exit code %d, and the output lacks %q:\n%s", code, want, out)
		}
	}
}

// A worker of format 0 starts as it is. If it becomes a server, its new log isn't taken for an old one.
func TestFormat0WithoutLog(t *testing.T) {
	dir := t.TempDir()
	nameRelease(t, dir, format0.Commit)
	unlock, err := lockDataDir(dir)
	noError(t, err)
	unlock()

	noError(t, os.Rename(filepath.Join(newServerDir(t), "raft"), filepath.Join(dir, "raft")))
	noError(t, checkReadableData(dir))
}

// An upgrade that's interrupted before it has moved the old log has already kept the old berthd from starting.
func TestUpgradeAfterInterruption(t *testing.T) {
	dir, snapshot := newFormat0Dir(t)
	noError(t, os.WriteFile(filepath.Join(dir, "cluster.json"), []byte(`{"role": "server", "sealed": "berthd upgrade was interrupted"}`), 0o600))

	code, out := runOn(t, dir, "run")
	if code == 0 || !strings.Contains(out, "Run it again") || strings.Contains(out, "nothing was changed") {
		t.Errorf("exit code %d: %s", code, out)
	}

	if code, out := runOn(t, dir, "upgrade", snapshot, "--yes"); code != 0 {
		t.Fatal(out)
	}
	joinState, err := cluster.LoadJoinState(dir)
	noError(t, err)
	noError(t, joinState.CheckUpgrade())
}

func TestUpgrade(t *testing.T) {
	dir, snapshot := newFormat0Dir(t)
	nameRelease(t, dir, format0.Commit)
	before := describeFiles(t, dir)

	if code, out := runOn(t, dir, "upgrade", snapshot, "--yes"); code != 0 {
		t.Fatal(out)
	}
	noError(t, checkReadableData(dir))

	after := describeFiles(t, dir)
	oldLogs, err := fs.Glob(os.DirFS(dir), "before-upgrade-*/raft/raft.db")
	noError(t, err)
	if len(oldLogs) != 1 || after[oldLogs[0]] != before["raft/raft.db"] || after["secret.key"] != before["secret.key"] {
		t.Errorf("the old log or the keys have changed:\nbefore: %v\nafter: %v", before, after)
	}

	// A second upgrade would roll the cluster back.
	if code, out := runOn(t, dir, "upgrade", snapshot, "--yes"); code == 0 || !strings.Contains(out, "nothing to upgrade") {
		t.Errorf("second upgrade: exit code %d: %s", code, out)
	}

	// Replay the new log.
	r, err := cluster.OpenRecovery(dir, "", slog.New(slog.DiscardHandler))
	noError(t, err)
	defer func() { noError(t, r.Close()) }()

	content, err := os.ReadFile(snapshot)
	noError(t, err)
	header, err := snapshotfile.Verify(bytes.NewReader(content))
	noError(t, err)
	if got := r.View.Contents(); got != header.Contents || got.Instances == 0 || r.View.Cluster().ID != header.Cluster {
		t.Errorf("cluster %s has %+v, but the snapshot has %+v", r.View.Cluster().ID, got, header)
	}
}

func TestUpgradeRefusesOtherCluster(t *testing.T) {
	dir, snapshot := newFormat0Dir(t)
	noError(t, os.WriteFile(filepath.Join(dir, "node-id"), []byte(otherNode+"\n"), 0o600))

	code, out := runOn(t, dir, "upgrade", snapshot, "--yes")
	if code == 0 || !strings.Contains(out, "isn't a server in the snapshot") || !isFormat0(dir) {
		t.Errorf("exit code %d: %s", code, out)
	}
}

// The page and the printed steps have the same commands.
func TestUpgradeStepsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/operators/upgrade-format-0.md")
	noError(t, err)

	const commandIndent = "       "
	for line := range strings.Lines(upgradeSteps) {
		command, ok := strings.CutPrefix(line, commandIndent)
		if ok && !strings.Contains(string(page), command) {
			t.Errorf("the page lacks %q", command)
		}
	}
}
