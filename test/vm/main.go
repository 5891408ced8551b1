// Command vm tests the berth package on a fresh, software-emulated Debian VM with systemd as PID 1, cgroup v2 and
// AppArmor. It installs the package as an operator would, and checks that restarts, upgrades, reboots and power
// failures behave as docs/operators describes.
//
// With -cluster, it builds a three-node cluster on the latest release. It then upgrades the nodes, cuts power under
// load, disrupts the network and changes the clocks. The steps check that acknowledged writes are flushed to disk on a
// majority of servers (see type disk).
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

func logf(format string, args ...any) { fmt.Printf("vm: "+format+"\n", args...) }

// step is one check of a subject T. Later steps see the changes of earlier steps.
type step[T any] struct {
	what string
	do   func(context.Context, T) error
}

func main() {
	keep := flag.Bool("keep", false, "keep the disk and the console logs of the host if a step fails")
	isCluster := flag.Bool("cluster", false, "test a cluster of three hosts instead of the package on one host")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	test := testHost
	if *isCluster {
		test = testCluster
	}
	if err := run(ctx, *keep, test); err != nil {
		fmt.Fprintln(os.Stderr, "vm:", err)
		os.Exit(1)
	}
}

// testFunc runs all steps on new hosts. The arguments are the directory of baseImage, an empty
// directory for the files of the hosts, and the path of the Debian package.
type testFunc func(ctx context.Context, base, dir, deb string) error

// run runs the test with the newest Debian package, and once more if an emulated machine has hung.
func run(ctx context.Context, keep bool, test testFunc) error {
	began := time.Now()
	debs, err := filepath.Glob("build/berth_*.deb")
	if err != nil || len(debs) == 0 {
		return errors.New("build/ has no Debian package: run make deb")
	}
	slices.SortFunc(debs, newestFirst)
	base, err := baseImage(ctx)
	if err != nil {
		return err
	}
	err = runOnce(ctx, keep, base, debs[0], test)
	if errors.Is(err, errHung) {
		logf("%v; all steps are repeated on a new machine", err)
		err = runOnce(ctx, keep, base, debs[0], test)
	}
	if err == nil {
		logf("all steps passed (%.0f s)", time.Since(began).Seconds())
	}
	return err
}

// errHung means that the emulated machine no longer responds while all its processors are busy.
// Software emulation hangs like this from time to time, independently of berth.
var errHung = errors.New("the emulated machine hangs")

func runOnce(ctx context.Context, keep bool, base, deb string, test testFunc) error {
	dir, err := os.MkdirTemp("", "berth-vm")
	if err != nil {
		return err
	}
	err = test(ctx, base, dir, deb)
	if err == nil || !keep {
		return errors.Join(err, os.RemoveAll(dir))
	}
	logf("the disk and the console logs are in %s", dir)
	return err
}

func testHost(ctx context.Context, base, dir, deb string) error {
	m, err := newMachine(ctx, base, dir)
	if err != nil {
		return err
	}
	defer m.powerOff()
	return runSteps(ctx, &hostTest{machine: m, deb: deb}, steps)
}

// subject is the host or the cluster that steps check.
type subject interface {
	isHung(ctx context.Context) bool
	printDiagnostics(ctx context.Context)
}

func runSteps[T subject](ctx context.Context, subject T, steps []step[T]) error {
	for _, s := range steps {
		at := time.Now()
		if err := s.do(ctx, subject); err != nil && subject.isHung(ctx) {
			return fmt.Errorf("%s: %w: %w", s.what, errHung, err)
		} else if err != nil {
			subject.printDiagnostics(context.WithoutCancel(ctx))
			return fmt.Errorf("%s: %w", s.what, err)
		}
		logf("ok: %s (%.1f s)", s.what, time.Since(at).Seconds())
	}
	return nil
}

func newestFirst(a, b string) int { return modTime(b).Compare(modTime(a)) }

func modTime(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
