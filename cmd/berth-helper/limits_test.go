package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"berth/runtime/crilog"
)

func TestParseTarget(t *testing.T) {
	for target, isValid := range map[string]bool{"1:f": true, "0:f": false, "-1:f": false, "1:": false, "f": false} {
		if _, _, err := parseTarget(target); (err == nil) != isValid {
			t.Errorf("%q: %v", target, err)
		}
	}
}

// TestLogAtItsLimit checks that the first byte beyond the limit rotates the log.
func TestLogAtItsLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "run.log")
	file := &cappedFile{path: path, limit: 2 * recordSize("ab")}
	defer file.close()
	for _, step := range []struct {
		text      string
		size      int64
		isRotated bool
	}{{"ab", recordSize("ab"), false}, {"cd", 2 * recordSize("ab"), false}, {"e", recordSize("e"), true}} {
		file.record(crilog.Stdout, []byte(step.text))
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(path + ".1"); info.Size() != step.size || (err == nil) != step.isRotated {
			t.Errorf("after %q: %d bytes, want %d; rotated: %v", step.text, info.Size(), step.size, err)
		}
	}
}

func recordSize(text string) int64 { return int64(crilog.HeaderSize + len(text) + 1) }

func TestParseInit(t *testing.T) {
	for args, isValid := range map[string]bool{
		"--stop-signal 0 -- sh": false, "--stop-signal 1 -- sh": true, "--stop-signal 64 -- sh": true, "--stop-signal 65 -- sh": false,
		"-- sh": true, "--": false, "sh -c": false,
	} {
		if _, _, ok := parseInit(strings.Fields(args)); ok != isValid {
			t.Errorf("%s: valid: %t", args, ok)
		}
	}
}

func TestRecognizeSSHServers(t *testing.T) {
	for command, want := range map[string]bool{
		"/usr/sbin/sshd\x00-D\x00": true, "/.berth/helper\x00sshd\x00": true, "/.berth/helper\x00pause\x00": false, "man\x00sshd\x00": false,
	} {
		var p process
		if p.readCommand(command); p.hostsSessions() != want {
			t.Errorf("%q: %+v", command, p)
		}
	}
}

// A process with the pid of an earlier process, or a child of a shell after its exec, hasn't got the signals.
func TestSamePidButAnotherProgram(t *testing.T) {
	first := process{pid: 7}
	reused, shell := first, first
	reused.Start, shell.isShell = 1, true
	plan := newStopPlan()
	plan.signaled[first.pid] = first
	plan.terminated.add(&first)
	if !plan.isSignaled(&first) || plan.isSignaled(&reused) || plan.isSignaled(&shell) || !plan.terminated.has(&first) || plan.terminated.has(&reused) {
		t.Error("processes with the same pid are mistaken for each other")
	}
}

func TestUsableShells(t *testing.T) {
	for shell, want := range map[string]bool{"/bin/sh": true, "": false, "/no/such/shell": false, "/bin/false": false} {
		if isUsableShell(shell) != want {
			t.Errorf("%q: want %t", shell, want)
		}
	}
}

func TestRequestsOfASession(t *testing.T) {
	type text struct{ Text string }
	type variable struct{ Name, Value string }
	for i, test := range []struct {
		session *session
		kind    string
		payload any
		want    bool
	}{
		{&session{env: make([]string, maxEnvCount-1)}, "env", variable{"A", strings.Repeat("x", maxEnvValue)}, true},
		{&session{env: make([]string, maxEnvCount)}, "env", variable{"A", ""}, false},
		{&session{}, "env", variable{"A", strings.Repeat("x", maxEnvValue+1)}, false},
		{&session{}, "env", text{"A"}, false},
		{&session{}, "pty-req", text{"xterm"}, false},
		{&session{}, "window-change", windowSize{}, true},
		{&session{}, "window-change", text{}, false},
		{&session{}, "signal", text{"TERM"}, false},
		{&session{}, "exec", text{}, false},
		{&session{started: true}, "exec", text{"true"}, false},
		{&session{}, "subsystem", text{"sftp"}, true},
		{&session{}, "subsystem", text{"other"}, false},
		{&session{started: true}, "subsystem", text{"sftp"}, false},
	} {
		if got := test.session.handle(t.Context(), &ssh.Request{Type: test.kind, Payload: ssh.Marshal(test.payload)}); got != test.want {
			t.Errorf("request %d (%s): accepted: %t", i, test.kind, got)
		}
	}
}

func TestLimitOfListeners(t *testing.T) {
	l := newListeners(nil)
	defer l.closeAll()
	for i := 1; i <= maxListeners+1; i++ {
		if _, err := l.listenTCP(t.Context(), forwardedPort{}); (err == nil) != (i <= maxListeners) {
			t.Fatalf("listener %d: %v", i, err)
		}
	}
	if l.close("unknown") == nil {
		t.Error("a port that isn't forwarded was closed")
	}
}
