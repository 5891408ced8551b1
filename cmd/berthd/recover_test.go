package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"berth/cluster"
	"berth/cluster/raftstore"
	"berth/model"
	"berth/state"
)

const otherNode = "01980000-0000-7000-8000-00000000000b"

// newServerDir creates the data directory of a server whose cluster had other servers too.
func newServerDir(t *testing.T, others ...string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	node, err := cluster.LoadNodeID(dir)
	if err != nil {
		t.Fatal(err)
	}
	var servers raft.Configuration
	entries := []*raft.Log{{Type: raft.LogConfiguration}}
	add := func(cmd state.Command, by state.Caller) {
		entry, err := state.Encode(cmd, by, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		entries = append(entries, &raft.Log{Type: raft.LogCommand, Data: entry})
	}
	add(&state.InitCluster{ID: "c1", Name: "lab", Workspace: "w0"}, state.Caller{Role: model.RoleSystem})
	for i, id := range append([]string{node}, others...) {
		servers.Servers = append(servers.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
		add(&state.Report{Report: model.Report{Node: id, Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1},
			Facts: &model.NodeFacts{Name: fmt.Sprintf("gpu-%d", i+1)}}}, state.Caller{Role: model.RoleNode, Principal: id})
	}
	entries[0].Data = raft.EncodeConfiguration(servers)
	for i, e := range entries {
		e.Index, e.Term = uint64(i)+1, 2 // #nosec G115 -- not negative
	}
	log, err := raftstore.Open(filepath.Join(dir, "raft"), node, hclog.NewNullLogger(), noFailure{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(log.StoreLogs(entries), log.SetUint64([]byte("CurrentTerm"), 2), log.Close()); err != nil {
		t.Fatal(err)
	}
	return dir
}

// noFailure ignores errors of a Raft log.
type noFailure struct{}

func (noFailure) Set(error)  {}
func (noFailure) Get() error { return nil }

func runRecover(t *testing.T, stdin, dir string, args ...string) (code int, out string) {
	t.Helper()
	var stdout bytes.Buffer
	cmd := command(&stdout, &stdout)
	cmd.SetIn(strings.NewReader(stdin))
	cmd.SetArgs(append([]string{"recover", "--config", "/dev/null", "--data-dir", dir}, args...))
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		return 1, stdout.String() + err.Error()
	}
	return 0, stdout.String()
}

// The command describes the state and asks. Without a yes nothing changes; after a recovery
// there is nothing left to recover.
func TestRecover(t *testing.T) {
	dir := newServerDir(t, otherNode, "01980000-0000-7000-8000-00000000000c")
	for _, step := range []struct {
		stdin string
		args  []string
		code  int
		want  string
	}{
		{"", nil, 1, "aborted; nothing was changed"},
		{"n\n", nil, 1, "aborted; nothing was changed"},
		{"y\n", nil, 0, "cluster state becomes invalid"},
		{"", []string{"--yes"}, 1, "nothing to recover"},
	} {
		code, out := runRecover(t, step.stdin, dir, step.args...)
		if code != step.code || !strings.Contains(out, step.want) {
			t.Errorf("%q %v: code %d\n%s", step.stdin, step.args, code, out)
		}
		t.Log(out)
	}
}

func TestRecoverRefuses(t *testing.T) {
	if code, out := runRecover(t, "", t.TempDir(), "--yes"); code == 0 || !strings.Contains(out, "no cluster found in") {
		t.Errorf("an empty directory: %d %s", code, out)
	}
	dir := newServerDir(t, otherNode)
	unlock, err := lockDataDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if code, out := runRecover(t, "", dir, "--yes"); code == 0 || !strings.Contains(out, "berthd must be stopped first") {
		t.Errorf("while berthd runs: %d %s", code, out)
	}
	unlock()
	if err := os.Truncate(filepath.Join(dir, "raft", "raft.db"), 4200); err != nil {
		t.Fatal(err)
	}
	if code, out := runRecover(t, "", dir, "--yes"); code == 0 || !strings.Contains(out, "is corrupt (left untouched)") {
		t.Errorf("a damaged log: %d %s", code, out)
	}
}

// interruptingReader interrupts the command at the first Read, and then waits like a terminal.
type interruptingReader struct {
	interrupt func()
	io.Reader
}

func (r interruptingReader) Read(p []byte) (int, error) {
	r.interrupt()
	return r.Reader.Read(p)
}

// Ctrl-C ends the question, although berthd catches the signal.
func TestRecoverIsInterrupted(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	terminal, keyboard := io.Pipe()
	defer keyboard.Close()
	cmd := command(io.Discard, io.Discard)
	cmd.SetIn(interruptingReader{interrupt, terminal})
	cmd.SetArgs([]string{"recover", "--config", "/dev/null", "--data-dir", newServerDir(t, otherNode)})
	if err := cmd.ExecuteContext(ctx); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("the command ends with %v", err)
	}
}
