package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/agent/guard"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/programs"
	"berth/test/support/tier"
)

// testGuard starts guards with the real program, as berthd does. A guard continues when the process
// that started the guard has exited.
type testGuard struct {
	*guard.Client
	t                   *testing.T
	dir, socket, binary string
}

func newTestGuard(t *testing.T) *testGuard {
	t.Helper()
	need.Root(t)
	bin := t.TempDir()
	if err := programs.Build(bin, []string{"berth-helper"}); err != nil {
		t.Fatal(err)
	}
	b := &testGuard{t: t, dir: filepath.Join(t.TempDir(), "guard"), binary: filepath.Join(bin, "berth-helper")}
	b.socket = filepath.Join(b.dir, "s")
	b.Client = guard.NewClient(b.socket)
	t.Cleanup(func() {
		pid := guard.LockHolder(b.dir)
		if pid == 0 {
			return
		}
		_ = unix.Kill(pid, unix.SIGCONT)
		_ = unix.Kill(pid, unix.SIGTERM)
		b.eventually("the guard has ended", func() bool { return guard.LockHolder(b.dir) == 0 })
	})
	return b
}

func (b *testGuard) eventually(what string, holds func() bool) {
	b.t.Helper()
	for began := time.Now(); !holds(); time.Sleep(time.Millisecond) {
		if time.Since(began) > 2*time.Minute {
			b.t.Fatalf("not within two minutes: %s", what)
		}
	}
}

func (b *testGuard) command() *exec.Cmd {
	return exec.Command(b.binary, "guard", "--dir", b.dir, "--socket", b.socket, "--daemon")
}

func (b *testGuard) start() {
	b.t.Helper()
	if out, err := b.command().CombinedOutput(); err != nil {
		b.t.Fatalf("%v: %s", err, out)
	}
}

func (b *testGuard) status() guard.Status {
	b.t.Helper()
	s, err := b.Status(b.t.Context())
	if err != nil {
		b.t.Fatal(err)
	}
	return s
}

// guards returns the pids of the guards for the directory.
func (b *testGuard) guards() (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid
	for _, file := range files {
		line, _ := os.ReadFile(file) // empty if the process has just exited
		if strings.Contains(string(line), "--detached\x00--dir\x00"+b.dir+"\x00") {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// TestGuardIsIndependent checks that a guard in the background is independent of its parent
// process, and that there is only one guard per directory.
func TestGuardIsIndependent(t *testing.T) {
	tier.Gate(t)
	b := newTestGuard(t)
	inherited, err := os.CreateTemp(t.TempDir(), "inherited")
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for range 4 { // at once
		all.Go(func() {
			cmd := b.command()
			var out bytes.Buffer
			cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = &out, &out, []*os.File{inherited}
			if err := cmd.Run(); err != nil { // also waits until no process has the output open
				t.Errorf("%v: %s", err, out.String())
			}
		})
	}
	all.Wait()
	s := b.status()
	if left := b.guards(); !slices.Equal(left, []int{s.Pid}) {
		t.Errorf("the guards %v are running, want only %d: another guard could lock the directory later", left, s.Pid)
	}
	stat := strings.Fields(readText(t, fmt.Sprintf("/proc/%d/stat", s.Pid)))
	if session, err := strconv.Atoi(stat[5]); err != nil || session != s.Pid {
		t.Errorf("the session of the guard is %s, want its own session %d", stat[5], s.Pid)
	}
	if dir, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", s.Pid)); err != nil || dir != "/" {
		t.Errorf("the working directory of the guard is %s, %v, want /", dir, err)
	}
	open, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", s.Pid))
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range open {
		if name, _ := os.Readlink(fd); name == inherited.Name() {
			t.Error("the guard has inherited an open file")
		}
	}
	if s.Cgroup != "/berth-guard" || !strings.Contains(readText(t, fmt.Sprintf("/proc/%d/cgroup", s.Pid)), ":/berth-guard\n") || !s.Locked {
		t.Errorf("the status is %+v, want the cgroup /berth-guard and locked memory", s)
	}
	if guard.LockHolder(b.dir) != s.Pid {
		t.Errorf("the lock is held by %d, not %d", guard.LockHolder(b.dir), s.Pid)
	}
	b.start()
	if again := b.status(); again.Pid != s.Pid {
		t.Errorf("a second start has replaced guard %d with guard %d", s.Pid, again.Pid)
	}
	memory := readText(t, fmt.Sprintf("/proc/%d/status", s.Pid))
	for line := range strings.Lines(memory) {
		if strings.HasPrefix(line, "VmRSS") || strings.HasPrefix(line, "RssAnon") {
			t.Log(strings.TrimSpace(line))
		}
	}
}

// TestGuardThatHangs checks that a hanging guard is replaced, and that the next guard loads the
// stored deadlines.
func TestGuardThatHangs(t *testing.T) {
	tier.Gate(t)
	b := newTestGuard(t)
	b.start()
	s := b.status()
	d := guard.Deadline{Run: "r", BootID: s.BootID, Kill: 1 << 60, Cgroups: []string{"/sys/fs/cgroup/gone/by/now"}}
	if err := b.Set(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	if err := hosts.StopProcess(s.Pid); err != nil {
		t.Fatal(err)
	}
	b.start()
	if next := b.status(); next.Pid == s.Pid || next.Entries != 1 {
		t.Errorf("the status is %+v, want a new guard after guard %d, with 1 entry", next, s.Pid)
	}
}

func TestGuardArguments(t *testing.T) {
	for _, args := range [][]string{
		{"guard", "--dir", "relative", "--socket", "/s"}, {"guard", "--dir", "/d"}, {"guard", "--fly"}, {"guard", "--dir", "/d", "--socket", "/s", "more"},
	} {
		out, err := helper(t, args...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "berth-helper guard:") {
			t.Errorf("%v: %v, %s", args, err, out)
		}
	}
}

func readText(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
