package nvml

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"berth/gpu"
	"berth/gpu/gputest"
	"berth/test/support/tier"
)

// asChild makes the test binary the child of a Driver.
const asChild = "BERTH_TEST_NVML_CHILD"

// asParent makes the test binary a process with a Driver whose child hangs. Its
// value is the command of the child.
const asParent = "BERTH_TEST_NVML_PARENT"

func parent(command []string, root string) {
	if err := os.Unsetenv(asParent); err != nil {
		panic(err)
	}
	d := NewDriver(Config{Root: root, Command: command, HangTimeout: time.Hour})
	go func() { _, _ = d.Inventory(context.Background()) }()
	for {
		d.mu.Lock()
		c := d.child
		d.mu.Unlock()
		if c != nil {
			fmt.Println(c.pid())
			select {} // until it is killed
		}
		time.Sleep(time.Millisecond)
	}
}

func TestMain(m *testing.M) {
	if os.Getenv(asChild) != "" {
		if err := ChildMain(os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	if command := os.Getenv(asParent); command != "" {
		parent(strings.Split(command, "\n"), os.Getenv("ROOT"))
	}
	tier.MainPath(m) // Some tests give a child process only a second to answer.
	hideDriverPrograms()
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		if builtIn != "" {
			os.RemoveAll(builtIn)
		}
		os.Exit(code)
	}))
}

// hideDriverPrograms puts programs that only fail first in PATH, because this machine may have a real driver.
func hideDriverPrograms() {
	dir, err := filepath.Abs("testdata/bin")
	if err != nil {
		panic(err)
	}
	if err := os.Setenv("PATH", dir+":"+os.Getenv("PATH")); err != nil {
		panic(err)
	}
}

var (
	buildOnce sync.Once
	builtIn   string // directory with the stubs new/ and old/
	errBuild  error
)

// stubs compiles testdata/nvml.c once for all tests.
func stubs(t *testing.T) string {
	t.Helper()
	buildOnce.Do(func() {
		if builtIn, errBuild = os.MkdirTemp("", "nvml-stub-"); errBuild != nil {
			return
		}
		errBuild = errors.Join(gputest.BuildNVML(context.Background(), filepath.Join(builtIn, "new", defaultLibrary)),
			gputest.BuildNVML(context.Background(), filepath.Join(builtIn, "old", defaultLibrary), "OLD"))
	})
	if errBuild != nil {
		t.Fatal(errBuild)
	}
	return builtIn
}

// stubDriver is a host with a stub of NVML.
type stubDriver struct {
	t    *testing.T
	dir  string // control directory of the stub
	root string // root directory of the host
	cfg  Config
}

// newStub returns a host with the new or the old stub of NVML.
func newStub(t *testing.T, kind string) *stubDriver {
	t.Helper()
	s := &stubDriver{t: t, dir: t.TempDir(), root: t.TempDir()}
	s.load("550.54.15")
	// The command needs the path of this program: /proc/self/exe would be env.
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	s.cfg = Config{
		Command: []string{"/usr/bin/env", asChild + "=1", "STUB_DIR=" + s.dir,
			"LD_LIBRARY_PATH=" + filepath.Join(stubs(t), kind), self},
		Root:          s.root,
		WatchInterval: 20 * time.Millisecond,

		MinBackoff: time.Millisecond,
		MaxBackoff: 50 * time.Millisecond,
	}
	return s
}

// load simulates the loading of the kernel driver.
func (s *stubDriver) load(version string) {
	s.t.Helper()
	s.write(filepath.Join(s.root, procVersion), "NVRM version: NVIDIA UNIX x86_64 Kernel Module  "+version+"  Tue Mar  5 22:23:56 UTC 2024\n")
}

// control sets the behaviour of the stub.
func (s *stubDriver) control(lines ...string) {
	s.t.Helper()
	s.write(filepath.Join(s.dir, "control"), strings.Join(lines, "\n")+"\n")
}

// sendEvent makes the stub report an event.
func (s *stubDriver) sendEvent(text string) {
	s.t.Helper()
	s.write(filepath.Join(s.dir, "event"), text)
}

// write replaces a file atomically, because the stub may read it at any time.
func (s *stubDriver) write(path, text string) {
	s.t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		s.t.Fatal(err)
	}
	if err := os.WriteFile(path+".new", []byte(text), 0o644); err != nil {
		s.t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		s.t.Fatal(err)
	}
}

// open returns a Driver that is closed at the end of the test.
func (s *stubDriver) open() *Driver {
	s.t.Helper()
	d := NewDriver(s.cfg)
	s.t.Cleanup(func() {
		if err := d.Close(); err != nil {
			s.t.Error(err)
		}
	})
	return d
}

// testTimeout is generous, for busy machines.
const testTimeout = 2 * time.Minute

// eventually polls until ok returns true.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not within %s: %s", testTimeout, what)
		}
	}
}

// watching collects the events of a Driver until the end of the test.
func watching(t *testing.T, d gpu.Driver) <-chan gpu.Event {
	t.Helper()
	events := make(chan gpu.Event, 100)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- d.Events(ctx, func(e gpu.Event) { events <- e }) }()
	t.Cleanup(func() {
		cancel()
		<-ended
	})
	return events
}

func nextEvent(t *testing.T, events <-chan gpu.Event) gpu.Event {
	t.Helper()
	select {
	case e := <-events:
		return e
	case <-time.After(testTimeout):
		t.Fatalf("no event within %s", testTimeout)
		return gpu.Event{}
	}
}
