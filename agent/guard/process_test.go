package guard

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// These tests use real cgroups and processes. They need root.

const asGuard = "BERTH_TEST_GUARD"

// runAsTestProcess runs a guard if the environment says so.
func runAsTestProcess() {
	dir := os.Getenv(asGuard)
	if dir == "" {
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM)
	server := Server{Dir: dir, Socket: socketIn(dir), Protection: Protect()}
	err := server.Run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func socketIn(dir string) string { return filepath.Join(dir, "guard.sock") }

// guardProcess is a real guard process, to kill and to pause.
type guardProcess struct {
	*Client
	t   *testing.T
	dir string
	cmd *exec.Cmd
}

func newGuardProcess(t *testing.T) *guardProcess {
	t.Helper()
	g := &guardProcess{t: t, dir: t.TempDir()}
	g.Client = NewClient(socketIn(g.dir))
	g.start()
	t.Cleanup(func() { g.end(unix.SIGKILL) })
	return g
}

func (g *guardProcess) start() {
	g.t.Helper()
	g.cmd = exec.Command("/proc/self/exe")
	g.cmd.Env = append(os.Environ(), asGuard+"="+g.dir)
	g.cmd.Stderr = os.Stderr
	if err := g.cmd.Start(); err != nil {
		g.t.Fatal(err)
	}
	eventually(g.t, "the guard answers", func() bool {
		_, err := g.Status(context.Background())
		return err == nil
	})
}

func (g *guardProcess) signal(sig unix.Signal) {
	g.t.Helper()
	if err := g.cmd.Process.Signal(sig); err != nil {
		g.t.Fatal(err)
	}
}

func (g *guardProcess) pause() {
	g.t.Helper()
	if err := hosts.StopProcess(g.cmd.Process.Pid); err != nil {
		g.t.Fatal(err)
	}
}

func (g *guardProcess) end(sig unix.Signal) {
	_ = g.cmd.Process.Signal(sig)
	_ = g.cmd.Wait()
}

func eventually(t *testing.T, what string, is func() bool) {
	t.Helper()
	for began := time.Now(); !is(); time.Sleep(time.Millisecond) {
		if time.Since(began) > 2*time.Minute {
			t.Fatalf("not within two minutes: %s", what)
		}
	}
}

// workload is a process tree in its own cgroups.
type workload struct {
	cmd  *exec.Cmd
	dirs []string
}

// hierarchies returns the cgroup directories in which tests can create cgroups, by
// name.
func hierarchies(t *testing.T) map[string]string {
	t.Helper()
	need.Root(t)
	mounts, err := mountinfo.GetMounts(onlyCgroups)
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]string{}
	for _, m := range mounts {
		name := "v2"
		if m.FSType == "cgroup" {
			name = m.VFSOptions[strings.LastIndexByte(m.VFSOptions, ',')+1:]
		}
		found[name] = m.Mountpoint
	}
	return found
}

// start runs a shell script in a new cgroup of each hierarchy in "in" that exists
// on this host, and returns after the script has printed "ready".
func start(t *testing.T, script string, in ...string) *workload {
	t.Helper()
	mounts := hierarchies(t)
	w := &workload{}
	join := ""
	for _, name := range in {
		point, ok := mounts[name]
		if !ok {
			continue
		}
		dir := filepath.Join(point, fmt.Sprintf("berth-guard-test-%d", os.Getpid()), strings.ReplaceAll(t.Name(), "/", "_"))
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { removeCgroup(t, dir) })
		w.dirs = append(w.dirs, dir)
		join += "echo 0 >" + dir + "/cgroup.procs\n"
		if name == "pids" {
			_ = os.WriteFile(filepath.Join(dir, "pids.max"), []byte("1000"), 0o644)
		}
	}
	var out bytes.Buffer
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer read.Close()
	w.cmd = exec.Command("/bin/sh", "-c", join+script)
	w.cmd.Stdout = write
	w.cmd.SysProcAttr = &unix.SysProcAttr{Setsid: true}
	err = w.cmd.Start()
	_ = write.Close()
	if err != nil {
		t.Fatal(err)
	}
	buffer := make([]byte, 64)
	for !strings.Contains(out.String(), "ready") {
		n, err := read.Read(buffer)
		out.Write(buffer[:n])
		if err != nil {
			t.Fatalf("the workload: %v, it said %q", err, out.String())
		}
	}
	return w
}

// removeCgroup removes a cgroup with all its processes.
func removeCgroup(t *testing.T, dir string) {
	h := hostProcesses{}
	eventually(t, dir+" is empty", func() bool {
		left, err := h.killCgroups([]string{dir})
		return left != processesRemain && err == nil
	})
	for range 3 { // inner cgroups first
		_ = walkCgroups(dir, func(sub string) error { return unix.Rmdir(sub) })
	}
	_ = unix.Rmdir(filepath.Dir(dir)) // fails while another test uses the cgroup
}

func (w *workload) deadline(t *testing.T, run string, until time.Duration) Deadline {
	t.Helper()
	boot, err := hostBootID()
	if err != nil {
		t.Fatal(err)
	}
	started, err := ProcessStart(w.cmd.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	return Deadline{
		Run: run, BootID: boot, Kill: bootClock() + until.Milliseconds(),
		Pid: w.cmd.Process.Pid, Started: started, Cgroups: w.dirs,
	}
}

func (w *workload) pids(t *testing.T) int {
	t.Helper()
	n := 0
	for _, dir := range w.dirs {
		pids, err := pidsBelow(dir)
		if err != nil {
			t.Fatal(err)
		}
		n += len(pids)
	}
	return n
}

func entryOf(t *testing.T, c *Client, run string) Entry {
	t.Helper()
	all, err := c.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range all {
		if e.Run == run {
			return e
		}
	}
	t.Fatalf("no entry of %s in %+v", run, all)
	return Entry{}
}

const (
	idle   = "echo ready; sleep 600; :"
	deaf   = "trap '' TERM INT HUP; echo ready; while :; do sleep 600; done"
	bomb   = "b() { b & exit; }; echo ready; for i in 1 2 3 4 5 6 7 8; do (b) & done; sleep 600; :"
	zombie = "(sleep 0.01 & exec sleep 600) & echo ready; exec sleep 600"
	still  = "sh -c 'kill -STOP $$' & sleep 600 & echo ready; kill -STOP $$; :"
	nested = `for d in $DIRS; do mkdir -p $d/in/ner; sh -c "echo 0 >$d/in/ner/cgroup.procs; exec sleep 600" & done; sleep 0.2; echo ready; sleep 600; :`
)

// No process of a run survives, in any kind of cgroup.
func TestEnds(t *testing.T) {
	tier.Gate(t)
	here := hierarchies(t)
	g := newGuardProcess(t)
	for kinds, in := range map[string][]string{
		"hybrid":     {"freezer", "pids", "memory", "v2"},
		"v1":         {"freezer", "pids", "memory"},
		"no-freezer": {"pids", "memory"},
		"v2":         {"v2"},
	} {
		if !slices.ContainsFunc(in, func(name string) bool { return here[name] != "" }) {
			continue // this host has another cgroup version
		}
		for name, script := range map[string]string{
			"idle": idle, "deaf": deaf, "bomb": bomb, "zombie": zombie, "still": still, "nested": nested,
		} {
			t.Run(kinds+"/"+name, func(t *testing.T) {
				script := strings.ReplaceAll(script, "$DIRS", dirsFor(t, in))
				w := start(t, script, in...)
				outside := exec.Command("sleep", "600")
				if err := outside.Start(); err != nil {
					t.Fatal(err)
				}
				defer func() { _ = outside.Process.Kill(); _ = outside.Wait() }()
				run := strings.ReplaceAll(t.Name(), "/", "_")
				if err := g.Set(t.Context(), w.deadline(t, run, 200*time.Millisecond)); err != nil {
					t.Fatal(err)
				}
				go func() { _ = w.cmd.Wait() }()
				var e Entry
				eventually(t, "it is empty", func() bool {
					e = entryOf(t, g.Client, run)
					return e.Emptied != 0
				})
				if n := w.pids(t); n > 0 || e.Error != "" {
					t.Errorf("%d processes are left; %+v", n, e)
				}
				if e.Emptied == e.Killed {
					t.Errorf("it had ended before: %+v", e)
				}
				if err := outside.Process.Signal(unix.Signal(0)); err != nil {
					t.Errorf("a process outside: %v", err)
				}
				t.Logf("killed %d ms after its end, empty %d ms after that", e.Killed-e.Kill, e.Emptied-e.Killed)
				if err := g.Clear(t.Context(), run); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

func dirsFor(t *testing.T, in []string) string {
	var dirs []string
	mounts := hierarchies(t)
	for _, name := range in {
		if point, ok := mounts[name]; ok {
			dirs = append(dirs, filepath.Join(point, fmt.Sprintf("berth-guard-test-%d", os.Getpid()), strings.ReplaceAll(t.Name(), "/", "_")))
		}
	}
	return strings.Join(dirs, " ")
}

// TestSignalOfAnInit checks that an image's own init gets the stop signal of the image.
func TestSignalOfAnInit(t *testing.T) {
	tier.Gate(t)
	w := start(t, "trap 'exit 4' USR1; echo ready; while :; do sleep 0.01; done", "pids", "v2")
	d := w.deadline(t, "r", time.Minute)
	d.Signal = int(unix.SIGUSR1)
	if err := (hostProcesses{}).sendTerm(&d); err != nil {
		t.Fatal(err)
	}
	if _ = w.cmd.Wait(); w.cmd.ProcessState.ExitCode() != 4 {
		t.Errorf("%s, want exit code 4", w.cmd.ProcessState)
	}
}

// Only the first process of the run gets SIGTERM, even if the deadline is wrong.
func TestTermIsForTheRightProcess(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	w := start(t, "trap 'echo asked >&2; exit 3' TERM; echo ready; while :; do sleep 0.01; done", "pids", "v2")
	ended := make(chan error, 1)
	go func() { ended <- w.cmd.Wait() }()
	foreign := exec.Command("sleep", "600")
	if err := foreign.Start(); err != nil {
		t.Fatal(err)
	}
	h := hostProcesses{}
	d := w.deadline(t, "r", time.Minute)
	elsewhere, reused := d, d
	elsewhere.Pid, elsewhere.Started = foreign.Process.Pid, 0
	reused.Started++
	for _, wrong := range []*Deadline{&elsewhere, &reused, {Pid: 1 << 22, Cgroups: w.dirs}} {
		if err := h.sendTerm(wrong); err != nil {
			t.Error(err)
		}
	}
	if err := foreign.Process.Signal(unix.Signal(0)); err != nil {
		t.Error(err)
	}
	_ = foreign.Process.Kill()
	if err := foreign.Wait(); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Errorf("the stranger: %v", err)
	}
	select {
	case err := <-ended:
		t.Fatalf("it ended: %v", err)
	default:
	}
	if err := h.sendTerm(&d); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; w.cmd.ProcessState.ExitCode() != 3 {
		t.Errorf("after SIGTERM: %v", err)
	}
	if err := h.sendTerm(&d); err != nil {
		t.Errorf("when it has ended: %v", err)
	}
}
