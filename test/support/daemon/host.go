// Package daemon starts berthd for tests, with real binaries, containerd, runc and sockets. Only the GPUs are
// simulated.
package daemon

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"berth/runtime/containerd"
	"berth/runtime/network"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
	"berth/test/support/programs"
	"berth/test/support/testenv"
	"berth/test/support/tier"
)

// ImageName is the name of the container image that tests run as their workload.
const ImageName = "demo:latest"

// host holds what all tests in a package share: the binaries, a containerd, and an archive of the
// workload image.
var host struct {
	suite      string // the package's short name, used in directory and cgroup names
	dir        string // temporary directory, named /tmp/berth-SUITE-PID-RANDOM
	bin        string // directory with berth's binaries
	containerd string // address of containerd
	archive    []byte // the image as an OCI archive
}

// Main runs a package's tests and returns the exit code. suite is a short name for the package, which is used in
// directory and cgroup names. The tests are skipped on machines that can't run containers.
func Main(m *testing.M, suite string) int {
	host.suite = suite
	need.Containers(m)
	testenv.Isolate()
	clearAbandoned()

	dir, err := os.MkdirTemp("/tmp", fmt.Sprintf("berth-%s-%d-", suite, os.Getpid()))
	if err != nil {
		panic(err)
	}

	host.dir = dir
	host.bin = filepath.Join(dir, "bin")
	defer clearDir(dir)

	if err := setUp(); err != nil {
		fmt.Fprintln(os.Stderr, suite+":", err)
		return 1
	}

	// Tests mostly wait for containers, so by default run more of them in parallel than there are CPUs.
	if err := flag.Set("test.parallel", "4"); err != nil {
		panic(err)
	}

	flag.Parse() // parse again, so that the command line overrides this default
	return m.Run()
}

// Dir returns the directory that all tests of the package share. The directory is deleted after
// the last test.
func Dir() string { return host.dir }

// Binary returns the path of berthd, berth or berth-helper.
func Binary(name string) string { return filepath.Join(host.bin, name) }

// Containerd returns the address of the containerd that all tests of the package share.
func Containerd() string { return host.containerd }

// Archive returns the workload's image as an OCI archive.
func Archive() []byte { return host.archive }

// CgroupParent returns the parent cgroup of every container that the package's tests start.
func CgroupParent() string { return "/berth-" + host.suite }

// clearAbandoned stops the daemons and containers of test processes that were killed before they could clean up.
func clearAbandoned() {
	prefix := "/tmp/berth-" + host.suite + "-"
	dirs, _ := filepath.Glob(prefix + "*-*") // the pattern is valid
	for _, dir := range dirs {
		owner, _, _ := strings.Cut(strings.TrimPrefix(dir, prefix), "-")
		pid, err := strconv.Atoi(owner)
		if err != nil {
			continue
		}

		// Signal 0 only checks whether the process exists.
		if err := syscall.Kill(pid, 0); errors.Is(err, syscall.ESRCH) {
			clearDir(dir)
		}
	}
}

// clearDir stops a test process's daemons and containers, and deletes its directory. Daemons and containers are left
// only by tests that failed before their cleanup.
func clearDir(dir string) {
	// isOurs matches berthd, and the guard process that berthd starts to enforce deadlines, if they use dir.
	isOurs := func(procDir string) bool {
		line, _ := os.ReadFile(filepath.Join(procDir, "cmdline")) // empty if the process has just exited
		isDaemon := bytes.Contains(line, []byte("berthd\x00run\x00"))
		isGuard := bytes.Contains(line, []byte("\x00guard\x00"))
		return strings.Contains(string(line), dir+"/") && (isDaemon || isGuard)
	}

	ctx := context.Background()
	err := errors.Join(
		hosts.KillProcesses(isOurs),
		containerd.Clear(ctx, filepath.Join(dir, "c"), CgroupParent()),
		clearNetworks(ctx, dir),
		hosts.UnmountBelow(dir),
	)

	// After a failure something may still be mounted, and RemoveAll would delete the files on it.
	if err == nil {
		err = os.RemoveAll(dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, host.suite+":", err)
	}
}

// clearNetworks removes the bridges and firewall rules of the daemons under dir. It recognizes a daemon's bridge by the
// interface alias, which is "berth " followed by the directory where that daemon keeps its network state.
func clearNetworks(ctx context.Context, dir string) error {
	files, _ := filepath.Glob("/sys/class/net/*/ifalias") // the pattern is valid
	var errs []error
	for _, file := range files {
		alias, _ := os.ReadFile(file) // the interface may have been removed
		stateDir, isBridge := strings.CutPrefix(strings.TrimSpace(string(alias)), "berth ")
		if !isBridge || !strings.HasPrefix(stateDir, dir+"/") {
			continue
		}

		n, err := network.New(network.Config{
			Dir:    stateDir,
			RunDir: filepath.Join(stateDir, "../../run/net"),
			Bridge: filepath.Base(filepath.Dir(file)),
			Subnet: slot(0).subnet(),
		})
		if err != nil {
			errs = append(errs, err)
			continue
		}
		errs = append(errs, n.Clear(ctx))
	}
	return errors.Join(errs...)
}

// setUp builds the binaries, starts containerd, and creates the image archive.
func setUp() error {
	if err := programs.Build(host.bin, programs.All); err != nil {
		return err
	}

	// If the tests use the race detector, rebuild berthd, the first of the programs, with the detector too.
	if tier.IsRaceBuild() {
		if err := programs.Build(host.bin, programs.All[:1], "-race"); err != nil {
			return err
		}
	}

	var err error
	host.containerd, err = containerd.Spawn(context.Background(), containerd.SpawnConfig{
		Dir: filepath.Join(host.dir, "c"),
		Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}

	var archive bytes.Buffer
	err = ociarchive.Write(&archive, ociarchive.Options{Name: ImageName})
	host.archive = archive.Bytes()
	return err
}
