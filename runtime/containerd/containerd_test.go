package containerd

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/moby/sys/mountinfo"
	"go.uber.org/goleak"

	"berth/runtime"
	"berth/runtime/containerd/cgroup"
	"berth/runtime/containerd/registry"
	"berth/runtime/runtimetest"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
	"berth/test/support/programs"
	"berth/test/support/tier"
)

// testTimeout limits what takes moments on an idle host.
const testTimeout = 6 * time.Minute

// testHost is a containerd for the tests, with all its files in one directory. The directory has a
// short name, because the path of a socket has a maximum length.
type testHost struct {
	dir          string
	address      string
	cgroupParent string
}

// shared is empty until the first test opens it, so the tests that need no containerd run anywhere.
var shared testHost

var startShared = sync.OnceValue(func() error { return shared.start() })

func TestMain(m *testing.M) {
	if target := os.Getenv(daemonVariable); target != "" {
		os.Exit(runExecDaemon(target))
	}
	tier.Gate(m)
	os.Exit(runTests(m))
}

func runTests(m *testing.M) int {
	code := m.Run()
	if err := shared.stop(); err != nil {
		fmt.Fprintln(os.Stderr, "clean up:", err)
		code = max(code, 1)
	}
	if err := goleak.Find(); err != nil && code == 0 {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	return code
}

func (h *testHost) start() (err error) {
	if h.dir, err = os.MkdirTemp("", "bc"); err != nil {
		return err
	}
	h.cgroupParent = "/" + filepath.Base(h.dir)
	if err := programs.Build(h.dir, []string{"berth-helper"}); err != nil {
		return err
	}
	defer syscall.Umask(syscall.Umask(0o077)) // as on a hardened host
	h.address, err = Spawn(context.Background(), h.spawnConfig())
	return err
}

// namespace returns a containerd namespace that no other containerd on this host uses, because all
// containerds share the state directory of runc.
func (h *testHost) namespace() string { return filepath.Base(h.cgroupParent) }

func (h *testHost) helper() string { return filepath.Join(h.dir, "berth-helper") }

func (h *testHost) spawnConfig() SpawnConfig {
	return SpawnConfig{Dir: filepath.Join(h.dir, "c"), Log: slog.New(slog.DiscardHandler)}
}

func (h *testHost) stop() error {
	if h.dir == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := Clear(ctx, h.spawnConfig().Dir, h.cgroupParent); err != nil {
		return err
	}
	if err := cgroup.Host().Remove(h.cgroupParent); err != nil {
		return err
	}
	_ = os.Remove(filepath.Join(runcStateDir, h.namespace())) // fails if the directory isn't empty
	return os.RemoveAll(h.dir)
}

func (h *testHost) execDir() string { return Config{RunDir: h.dir}.execDir() }

// open returns a Runtime on the shared containerd.
func (h *testHost) open(t testing.TB) *Runtime {
	t.Helper()
	return h.openWith(t, func(*Config) {})
}

// openWith returns a Runtime with a changed configuration.
func (h *testHost) openWith(t testing.TB, change func(*Config)) *Runtime {
	t.Helper()
	need.Containers(t)
	if err := startShared(); err != nil {
		t.Fatalf("start containerd: %v", err)
	}

	cfg := Config{
		Address: h.address, Namespace: h.namespace(), Helper: h.helper(), RunDir: h.dir,
		CgroupParent: h.cgroupParent, Log: slog.New(slog.DiscardHandler),
	}
	change(&cfg)
	r, err := New(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

// leftovers lists everything that containers can leave on the host: records, snapshots, bundles,
// mounts, shims, loggers and cgroups.
func (h *testHost) leftovers(t *testing.T, r *Runtime) []string {
	t.Helper()
	ctx := context.Background()
	var left []string
	containers, err := r.List(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range containers {
		left = append(left, "container "+c.ID)
	}
	for _, name := range []string{"overlayfs", "native"} {
		err := r.client.SnapshotService(name).Walk(ctx, func(_ context.Context, info snapshots.Info) error {
			if info.Kind != snapshots.KindCommitted {
				left = append(left, "snapshot "+info.Name)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	bundles, _ := filepath.Glob(filepath.Join(stateDir(h.spawnConfig().Dir), "io.containerd.runtime.v2.task", h.namespace(), "*"))
	left = append(left, bundles...)
	known, _ := filepath.Glob(filepath.Join(runcStateDir, h.namespace(), "*"))
	left = append(left, known...)
	for _, dir := range []string{h.dir, stateDir(h.spawnConfig().Dir)} {
		mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
		if err != nil {
			t.Fatal(err)
		}
		for _, mount := range mounts {
			left = append(left, "mount "+mount.Mountpoint)
		}
	}
	for _, dir := range r.cgroups.Dirs(h.cgroupParent) {
		children, _ := filepath.Glob(filepath.Join(dir, "*/"))
		for _, child := range children {
			if info, err := os.Stat(child); err == nil && info.IsDir() {
				left = append(left, "cgroup "+child)
			}
		}
	}
	pipes, _ := filepath.Glob(filepath.Join(h.execDir(), "*"))
	cores, _ := filepath.Glob(r.coresPath("*"))
	left = slices.Concat(left, pipes, cores)
	left = append(left, h.processes()...)
	slices.Sort(left)
	return left
}

// processes returns the command lines of the shims and loggers of this containerd.
func (h *testHost) processes() []string {
	var found []string
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, line := range lines {
		content, _ := os.ReadFile(line)
		words := strings.Split(string(content), "\x00")
		if slices.Contains(words, h.address) || words[0] == h.helper() {
			found = append(found, "process "+strings.Join(words, " "))
		}
	}
	return found
}

func demoArchive(t testing.TB, options ociarchive.Options) []byte {
	t.Helper()
	var buffer bytes.Buffer
	if err := ociarchive.Write(&buffer, options); err != nil {
		t.Fatal(err)
	}
	return buffer.Bytes()
}

func TestSuite(t *testing.T) {
	tier.MainPath(t)
	server := newTestRegistry(t)
	r := shared.openPulling(t, func(c *Config) {
		// No registry listens at the second address.
		c.Registries = []registry.Config{server.config(), {Host: "127.0.0.1:1"}}
		c.MaxWorkspaceBytes = 1 << 30
	})
	runtimetest.Suite(t, runtimetest.Host{
		Runtime: r,
		Offer:   server.offerImage,
		Reopen:  func(t *testing.T) runtime.Runtime { return shared.open(t) },
		Archive: func(t *testing.T, name string) []byte {
			return demoArchive(t, ociarchive.Options{Name: name})
		},
		Leftovers: func(t *testing.T) []string {
			return shared.finalLeftovers(t, r)
		},
	})
}
