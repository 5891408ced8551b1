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

// ImageName is the name of the workload's image.
const ImageName = "demo:latest"

// host has what all tests of a package share: the binaries, a containerd, and an archive of the
// workload's image.
var host struct {
	suite                string // name of the package in the names of directories and cgroups
	dir, bin, containerd string
	archive              []byte
}

// Main runs the tests of a package and returns the exit code. The short name of the package is in the names of
// directories and cgroups. Where containers can't run, the tests are skipped.
func Main(m *testing.M, suite string) int {
	host.suite = suite
	need.Containers(m)
	testenv.Isolate()
	clearAbandoned()
	dir, err := os.MkdirTemp("/tmp", fmt.Sprintf("berth-%s-%d-", suite, os.Getpid()))
	if err != nil {
		panic(err)
	}

	host.dir, host.bin = dir, filepath.Join(dir, "bin")
	defer clearDir(dir)

	if err := setUp(); err != nil {
		fmt.Fprintln(os.Stderr, suite+":", err)
		return 1
	}

	// Tests mostly wait for containers. Therefore more tests than processors run in parallel,
	// unless the command line sets the number.
	if err := flag.Set("test.parallel", "4"); err != nil {
		panic(err)
	}

	flag.Parse() // again, because need.Containers has parsed the command line before this default was set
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

// CgroupParent returns the parent cgroup of all containers of the package's tests.
func CgroupParent() string { return "/berth-" + host.suite }

// clearAbandoned ends the daemons and containers of test processes that were killed before their cleanup.
func clearAbandoned() {
	prefix := "/tmp/berth-" + host.suite + "-"
	dirs, _ := filepath.Glob(prefix + "*-*") // the pattern is valid
	for _, dir := range dirs {
		owner, _, _ := strings.Cut(strings.TrimPrefix(dir, prefix), "-")
		if pid, err := strconv.Atoi(owner); err == nil && errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			clearDir(dir)
		}
	}
}

// clearDir ends the daemons and containers of a test process and deletes its directory. Only tests that failed before
// their cleanup have left any.
func clearDir(dir string) {
	ctx := context.Background()
	err := errors.Join(
		hosts.KillProcesses(func(process string) bool {
			line, _ := os.ReadFile(filepath.Join(process, "cmdline")) // empty if the process has just ended
			return strings.Contains(string(line), dir+"/") && (bytes.Contains(line, []byte("berthd\x00run\x00")) || bytes.Contains(line, []byte("\x00guard\x00")))
		}),
		containerd.Clear(ctx, filepath.Join(dir, "c"), CgroupParent()),
		clearNetworks(ctx, dir),
		hosts.UnmountBelow(dir),
	)

	if err == nil { // RemoveAll would also delete files on mounted file systems
		err = os.RemoveAll(dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, host.suite+":", err)
	}
}

// clearNetworks removes the bridges and the firewall rules of the daemons in a directory. The alias of a bridge names
// the directory of its berthd.
func clearNetworks(ctx context.Context, dir string) error {
	files, _ := filepath.Glob("/sys/class/net/*/ifalias") // the pattern is valid
	var errs []error
	for _, file := range files {
		alias, _ := os.ReadFile(file) // the interface may have been removed
		records, isBridge := strings.CutPrefix(strings.TrimSpace(string(alias)), "berth ")
		if !isBridge || !strings.HasPrefix(records, dir+"/") {
			continue
		}

		n, err := network.New(network.Config{
			Dir:    records,
			RunDir: filepath.Join(records, "../../run/net"),
			Bridge: filepath.Base(filepath.Dir(file)),
			Subnet: slot(0).subnet(),
		})

		if err == nil {
			err = n.Clear(ctx)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func setUp() error {
	if err := programs.Build(host.bin, programs.All); err != nil {
		return err
	}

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
