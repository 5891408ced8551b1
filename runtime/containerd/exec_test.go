package containerd

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/model/process"
	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/test/support/ociarchive"
)

func execSpec(args ...string) process.ExecSpec { return process.ExecSpec{Command: args} }

// execFixture returns a fixture with a running container, and the cgroup of this container.
func execFixture(t *testing.T, id string) (f *fixture, cgroup string) {
	f = newFixture(t, ociarchive.Options{})
	f.start(shellSpec(id, "exec sleep 600"))
	cgroup = f.newCgroupPath(id)
	runtimetest.Eventually(t, "PID 1 has started the command", func() bool { return len(f.cgroups.Processes(cgroup)) == 2 })
	return f, cgroup
}

// openPipes returns the FIFOs that the only shim has open.
func openPipes(t *testing.T, terminal bool) []string {
	t.Helper()
	shims := findProcesses("-address", shared.address)
	if len(shims) != 1 {
		t.Fatalf("shims are %v, want one", shims)
	}
	names, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", shims[0]))
	var open []string
	for _, name := range names {
		// The shim leaves the input of a terminal to the garbage collector.
		if target, _ := os.Readlink(name); strings.HasPrefix(target, shared.execDir()) && (!terminal || !strings.Contains(target, "/stdin")) {
			open = append(open, target)
		}
	}
	return open
}

// waitForCleanup waits until the execs have left no directories, open FIFOs or processes. The
// processes in before are ignored.
func waitForCleanup(t *testing.T, f *fixture, cgroup string, before []int, terminal bool) {
	t.Helper()
	left := func() []string {
		dirs, _ := filepath.Glob(filepath.Join(shared.execDir(), "*"))
		left := slices.Concat(dirs, openPipes(t, terminal))
		for _, pid := range f.cgroups.Processes(cgroup) {
			if !slices.Contains(before, pid) {
				line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
				left = append(left, fmt.Sprintf("process %d %q", pid, line))
			}
		}
		return left
	}
	for deadline := time.Now().Add(testTimeout); len(left()) > 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("left of the process is %q", left())
		}
	}
}

// blockingWriter blocks its first Write until resume is closed. After that, it counts the bytes and
// measures the memory of this process.
type blockingWriter struct {
	blocked chan struct{} // closed by the first Write
	resume  chan struct{}
	bytes   int
	maxHeap uint64 // largest measured size in bytes
}

func (w *blockingWriter) Write(p []byte) (int, error) {
	if w.bytes == 0 {
		close(w.blocked)
		<-w.resume
	}
	if w.bytes%(16*mib) < len(p) {
		var m goruntime.MemStats
		goruntime.ReadMemStats(&m)
		w.maxHeap = max(w.maxHeap, m.HeapAlloc)
	}
	w.bytes += len(p)
	return len(p), nil
}

func TestExecLarge(t *testing.T) {
	f, cgroup := execFixture(t, "large")
	before := f.cgroups.Processes(cgroup)
	var m goruntime.MemStats
	goruntime.GC()
	goruntime.ReadMemStats(&m)
	w := &blockingWriter{blocked: make(chan struct{}), resume: make(chan struct{})}
	go func() {
		<-w.blocked
		// An exec whose output isn't read must not block other execs.
		if code, err := f.Exec(t.Context(), "large", execSpec("true"), process.ExecStreams{}); err != nil || code != 0 {
			t.Errorf("beside a stalled exec: code %d, %v", code, err)
		}
		close(w.resume)
	}()
	const size = 100 * mib
	code, err := f.Exec(t.Context(), "large", execSpec("head", "-c", fmt.Sprint(size), "/dev/zero"), process.ExecStreams{Stdout: w})
	if err != nil || code != 0 || w.bytes != size {
		t.Errorf("code %d, %v, %d bytes; want %d", code, err, w.bytes, size)
	}
	if w.maxHeap > m.HeapAlloc+16*mib {
		t.Errorf("the heap grew from %d to %d bytes", m.HeapAlloc, w.maxHeap)
	}
	waitForCleanup(t, f, cgroup, before, false)
}

// TestExecAbandoned and TestExecAbandonedTerminal check that a canceled Exec, also with full pipes,
// leaves neither a process nor an open file, in this process and in the shim.
func TestExecAbandoned(t *testing.T) { abandonExecs(t, false) }

func TestExecAbandonedTerminal(t *testing.T) { abandonExecs(t, true) }

func abandonExecs(t *testing.T, terminal bool) {
	f, cgroup := execFixture(t, "abandoned")
	before := f.cgroups.Processes(cgroup)
	for name, command := range map[string]string{
		"silent": "echo; exec sleep 600",
		"full":   "yes",
		// Programs in the background end when nobody reads their output.
		"stderr":        "yes >&2 & yes",
		"other session": "setsid yes & yes",
	} {
		t.Run(name, func(t *testing.T) {
			spec := execSpec("sh", "-c", command)
			spec.Terminal = terminal
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			w := &blockingWriter{blocked: make(chan struct{}), resume: make(chan struct{})}
			var begin time.Time
			go func() {
				<-w.blocked
				begin = time.Now()
				cancel()
				close(w.resume)
			}()
			input, typing := io.Pipe()
			defer typing.Close()
			if _, err := f.Exec(ctx, "abandoned", spec, process.ExecStreams{Stdin: input, Stdout: w}); !errors.Is(err, context.Canceled) {
				t.Errorf("Exec: %v", err)
			}
			if took := time.Since(begin); took > 8*time.Second { // the shim would wait for 10 s
				t.Errorf("the end took %s", took)
			}
			waitForCleanup(t, f, cgroup, before, terminal)
		})
	}
}

// TestLostExecLeavesPrograms checks that only programs that ignore SIGHUP continue when the client of an exec is gone.
func TestLostExecLeavesPrograms(t *testing.T) {
	f, cgroup := execFixture(t, "lost")
	before := f.cgroups.Processes(cgroup)
	survivors := []string{"601"}
	for _, terminal := range []bool{false, true} {
		spec := execSpec("sh", "-c", `trap "" HUP; sleep 601 & trap - HUP; sleep 602 & echo; wait`)
		spec.Terminal = terminal
		ctx, cancel := context.WithCancel(t.Context())
		w := &blockingWriter{blocked: make(chan struct{}), resume: make(chan struct{})}
		close(w.resume)
		go func() {
			<-w.blocked
			cancel()
		}()
		if _, err := f.Exec(ctx, "lost", spec, process.ExecStreams{Stdout: w}); !errors.Is(err, context.Canceled) {
			t.Errorf("Exec: %v", err)
		}
		left := func() (times []string) {
			for _, pid := range f.cgroups.Processes(cgroup) {
				line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
				if words := strings.Split(string(line), "\x00"); !slices.Contains(before, pid) && len(words) > 1 {
					times = append(times, words[1])
				}
			}
			slices.Sort(times)
			return times
		}
		runtimetest.Eventually(t, fmt.Sprintf("only sleep %v continues (terminal: %t)", survivors, terminal), func() bool { return slices.Equal(left(), survivors) })
		killOthers(f, cgroup, before)
		waitForCleanup(t, f, cgroup, before, terminal)
	}
}

// killOthers kills the processes of a container that aren't in before.
func killOthers(f *fixture, cgroup string, before []int) {
	for _, pid := range f.cgroups.Processes(cgroup) {
		if !slices.Contains(before, pid) {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
}

// TestFailedExecs checks that the errors of runc, which contain the command, don't fill the host's memory.
func TestFailedExecs(t *testing.T) {
	f, _ := execFixture(t, "fails")
	fail := func(length int) {
		t.Helper()
		_, err := f.Exec(t.Context(), "fails", execSpec(strings.Repeat("x", length)), process.ExecStreams{})
		if !errors.Is(err, runtime.ErrInvalid) {
			t.Errorf("a command of %d bytes: %.200v", length, err)
		}
	}
	fail(maxPath + 1)
	for range maxRuncLog/maxPath + 1 {
		fail(maxPath)
	}
	log := fmt.Sprintf("/proc/%d/cwd/log.json", findProcesses("-id", "fails\x00-address\x00"+shared.address)[0])
	if info, err := os.Stat(log); err != nil || info.Size() >= maxRuncLog {
		t.Errorf("runc's log: %v, %v", info, err)
	}
}

// firstWrite stores the time of the first Write. The time before depends on how busy the host is.
type firstWrite struct{ at time.Time }

func (f *firstWrite) Write(p []byte) (int, error) {
	if f.at.IsZero() {
		f.at = time.Now()
	}
	return len(p), nil
}

// TestExecLeavesProcess checks that a process in a session of its own survives the exec, and that
// Exec doesn't wait for this process, which holds the output open.
func TestExecLeavesProcess(t *testing.T) {
	f, cgroup := execFixture(t, "background")
	before := f.cgroups.Processes(cgroup)
	var out bytes.Buffer
	var started firstWrite
	// After the end of the exec, the background process writes more than all pipes can hold. The
	// process must survive the failed write.
	spec := execSpec("sh", "-c", `setsid sh -c 'sleep 4; trap "" PIPE; head -c 300000 /dev/zero; exec sleep 601' & echo started`)
	code, err := f.Exec(t.Context(), "background", spec, process.ExecStreams{Stdout: io.MultiWriter(&out, &started)})
	if err != nil || code != 0 || out.String() != "started\n" {
		t.Errorf("code %d, %v, output %.100q", code, err, out.String())
	}
	if took := time.Since(started.at); took > 8*time.Second { // the shim would wait for 10 s
		t.Errorf("the end took %s", took)
	}
	runtimetest.Eventually(t, "it has written all that the pipes can't hold", func() bool {
		return slices.ContainsFunc(f.cgroups.Processes(cgroup), func(pid int) bool {
			line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
			return string(line) == "sleep\x00601\x00"
		})
	})
	killOthers(f, cgroup, before)
	waitForCleanup(t, f, cgroup, before, false)
}

// daemonVariable is the environment variable with which the test binary runs as a daemon that calls
// Exec.
const daemonVariable = "BERTH_TEST_EXEC_IN"

func runExecDaemon(target string) int {
	config := strings.Split(target, "\n")
	r, err := New(context.Background(), Config{
		Address: config[0], Namespace: config[1], Helper: config[2], RunDir: config[3],
		Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		fmt.Println(err)
		return 1
	}
	w := &blockingWriter{blocked: make(chan struct{}), resume: make(chan struct{})}
	go func() {
		<-w.blocked
		fmt.Println("started")
	}()
	_, err = r.Exec(context.Background(), "orphan", execSpec("sh", "-c", "setsid sleep 600 & yes"), process.ExecStreams{Stdout: w})
	fmt.Println(err)
	return 1
}

// TestExecOfKilledDaemon checks that the next daemon ends the command of a killed daemon, but not the program that
// the command has started in the background.
func TestExecOfKilledDaemon(t *testing.T) {
	f, cgroup := execFixture(t, "orphan")
	before := f.cgroups.Processes(cgroup)
	daemon := exec.Command(os.Args[0])
	daemon.Env = append(os.Environ(), daemonVariable+"="+strings.Join([]string{
		shared.address, shared.namespace(), shared.helper(), shared.dir,
	}, "\n"))
	stdout, err := daemon.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := daemon.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = daemon.Wait() }()
	defer func() { _ = daemon.Process.Kill() }()
	if line, err := bufio.NewReader(stdout).ReadString('\n'); line != "started\n" {
		t.Fatalf("the daemon says %q, %v", line, err)
	}
	// Another Runtime must ignore the processes of a daemon that still runs.
	other := shared.open(t)
	if len(f.cgroups.Processes(cgroup)) <= len(before) {
		t.Error("the process of a living daemon is gone")
	}
	other.Close()
	if err := daemon.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = daemon.Wait()
	if dirs, _ := os.ReadDir(shared.execDir()); len(dirs) != 1 {
		t.Errorf("the killed daemon left %v, want one directory", dirs)
	}
	shared.open(t)
	runtimetest.Eventually(t, "only the program in the background is left", func() bool {
		return len(f.cgroups.Processes(cgroup)) == len(before)+1
	})
	killOthers(f, cgroup, before)
	waitForCleanup(t, f, cgroup, before, false)
	if code, err := f.Exec(t.Context(), "orphan", execSpec("true"), process.ExecStreams{}); err != nil || code != 0 {
		t.Errorf("Exec after that: code %d, %v", code, err)
	}
}

func TestExecDirs(t *testing.T) {
	parent := t.TempDir()
	mine, err := makeExecDir(parent, "run-1.a_b")
	if err != nil {
		t.Fatal(err)
	}
	for _, foreign := range []string{"file", "run-1-not-a-uuid", "-5f1c7f5e-3f0b-4a53-8f5f-6a3f1d1a0c55"} {
		if err := os.Mkdir(filepath.Join(parent, foreign), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if left, err := lockAbandonedExecs(parent); err != nil || len(left) != 0 {
		t.Errorf("while it is served: %v, %v", left, err)
	}
	mine.unlock()
	left, err := lockAbandonedExecs(parent)
	if err != nil || len(left) != 1 || left[0].container != "run-1.a_b" || left[0].exec != mine.exec {
		t.Fatalf("after that: %+v, %v", left, err)
	}
	if err := left[0].remove(); err != nil {
		t.Error(err)
	}
	if entries, _ := os.ReadDir(parent); len(entries) != 3 {
		t.Errorf("left are %v, want what isn't ours", entries)
	}
}

func TestExecProcess(t *testing.T) {
	container := []byte(`{"process":{"args":["init"],"cwd":"/home","user":{"uid":7,"additionalGids":[44]},
		"env":["A=1","LD_LIBRARY_PATH=/lib"],"noNewPrivileges":true},
		"mounts":[{"destination":"/.berth/driver/libcuda.so.1"}]}`)
	p, err := execProcess(container, process.ExecSpec{Command: []string{"x"},
		Env: []process.EnvVar{{Name: "A", Value: "2"}, {Name: "LD_LIBRARY_PATH", Value: "/mine"}}})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(p.Env, []string{"A=2", "LD_LIBRARY_PATH=/.berth/driver:/mine"}) || p.Cwd != "/home" || p.User.UID != 7 || !p.NoNewPrivileges {
		t.Errorf("the process is %+v", p)
	}
	p, err = execProcess(container, process.ExecSpec{
		Command: []string{"x"}, Dir: "/",
		Terminal: true, Size: process.TerminalSize{Columns: 3, Rows: 4},
	})
	if err != nil {
		t.Fatal(err)
	}
	if p.Cwd != "/" || !slices.Contains(p.Env, "TERM=xterm") ||
		*p.ConsoleSize != (specs.Box{Width: 3, Height: 4}) {
		t.Errorf("the process is %+v", p)
	}
	for _, bad := range []process.ExecSpec{
		{}, {Command: []string{""}}, {Command: []string{"a\x00b"}}, {Command: []string{"x"}, Env: []process.EnvVar{{Name: "a=b"}}},
		{Command: []string{"x"}, Dir: "relative"},
	} {
		if err := validateExec(bad); !errors.Is(err, runtime.ErrInvalid) {
			t.Errorf("%+v: %v", bad, err)
		}
	}
}
