package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/cluster/trust"
	"berth/daemon/config"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
	"berth/test/support/tier"
)

// Only a cluster of one node without instances may be given up.
func TestDescribeContents(t *testing.T) {
	s, now := statetest.New(), time.Now()
	report := func(node string) {
		s.MustPropose(t, &state.Report{Report: model.Report{Node: node, Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1},
			Facts: &model.NodeFacts{Name: node}}}, statetest.Node(node), now)
	}
	check := func(want string) {
		t.Helper()
		if got := describeContents(s.View()); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	check("") // the host has stopped before the first entry
	s.MustPropose(t, &state.InitCluster{ID: "c", Name: "test", Workspace: "ws"}, state.Caller{Role: model.RoleSystem}, now)
	report("n1")
	check("")
	s.MustPropose(t, &state.CreateInstance{ID: "i", Workspace: "ws", Name: "i", Kind: model.KindJob, Spec: model.RunSpec{Image: "demo"},
		Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100}}, statetest.Admin("root"), now)
	check("1 instance and 0 volumes")
	report("n2")
	check("1 other node")
}

// A unit that is still starting has a process, although systemctl is-active ends with exit code 3.
func TestIsUnitRunning(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for state, want := range map[string]bool{"active": true, "activating": true, "reloading": true, "deactivating": true, "inactive": false, "failed": false} {
		script := "#!/bin/sh\necho " + state + "\nexit 3\n"
		if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
		if got := isUnitRunning(t.Context()); got != want {
			t.Errorf("%s: %t, want %t", state, got, want)
		}
	}
}

// The units start again after a failed stop, and after an interruption of the work. The work needs a successful stop.
func TestUnitStartsAgain(t *testing.T) {
	for exitCode, want := range map[string]string{"0": "stop work start ", "1": "stop start "} {
		dir := t.TempDir()
		t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
		script := "#!/bin/sh\nprintf '%s ' $1 >> " + dir + "/calls\n[ $1 != stop ] || exit " + exitCode + "\n"
		if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		err := withUnitStopped(ctx, func() error {
			defer cancel()
			return controlUnit(ctx, "work")
		})
		cancel()
		if calls, _ := os.ReadFile(filepath.Join(dir, "calls")); string(calls) != want || (err == nil) != (exitCode == "0") {
			t.Errorf("the stop ends with %s: calls %q, want %q; %v", exitCode, calls, want, err)
		}
	}
}

// TestTokenOnTheCommandLine requires that berthd join refuses a token that other users could read, and doesn't repeat
// the token in the error.
func TestTokenOnTheCommandLine(t *testing.T) {
	tier.Invariant(t)
	token := trust.NewToken(trust.Server, strings.Repeat("0", 64))
	old := os.Args
	defer func() { os.Args = old }()
	for _, args := range [][]string{
		{"10.0.0.1:7181", token.Text()}, {token.Text()}, {"10.0.0.1:7181", "--token", token.Text()}, {"10.0.0.1:7181", "--token-file=" + token.Text()},
		{"10.0.0.1:7181", strings.ToUpper(token.Text()[:70])},
	} {
		var stderr strings.Builder
		os.Args = append([]string{"berthd", "join", "--data-dir", t.TempDir()}, args...)
		code := run(t.Context(), os.Args[1:], io.Discard, &stderr)
		if said := stderr.String(); code == 0 || !strings.Contains(said, "berth admin cluster token revoke "+token.ID+" ") || strings.Contains(said, token.Secret) {
			t.Errorf("berthd join %q ends with %d: %s", args, code, said)
		}
	}
}

// A host in a cluster with other hosts may join only after its key was reset.
func TestNodeMayNotJoinTwice(t *testing.T) {
	for _, test := range []struct {
		joinState       string
		hasKey, mayJoin bool
	}{
		{`{"role":"server"}`, true, true},
		{`{"role":"server","counted":true}`, false, false},
		{`{"role":"worker","joined":true}`, true, false},
		{`{"role":"worker","joined":true}`, false, true},
	} {
		dir := t.TempDir()
		writeTestFile(t, filepath.Join(dir, "cluster.json"), test.joinState)
		if test.hasKey {
			writeTestFile(t, filepath.Join(dir, "node.pem"), "key")
		}
		if err := checkOwnClusterEmpty(t.Context(), config.Config{DataDir: dir}, nil); (err == nil) != test.mayJoin {
			t.Errorf("%+v: %v", test, err)
		}
	}
}
