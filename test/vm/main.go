// Command vm tests the berth package on a fresh, software-emulated Debian VM with systemd as PID 1, cgroup v2 and
// AppArmor. It installs the package as an operator would, and checks that restarts, upgrades, reboots and power
// failures behave as docs/operators describes. A second VM tests the RPM package under SELinux.
//
// With -cluster, it builds a three-node cluster on the latest release. It then upgrades the nodes, cuts power under
// load, disrupts the network and changes the clocks. The steps check that acknowledged writes are flushed to disk on a
// majority of servers (see type disk).
//
// To work on a few steps, select them with -run, and add -hold to log in to the host after a failure.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"
)

func logf(format string, args ...any) { fmt.Printf("vm: "+format+"\n", args...) }

// step is one check of a host or cluster (see subject). Later steps see the changes that earlier steps made.
type step[T any] struct {
	what string
	do   func(context.Context, T) error
}

var (
	only = flag.String("run", "", "after the installation, run only the steps that match this regular expression")
	hold = flag.Bool("hold", false, "pause after a failed step, with the host still running")
)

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

// testFunc runs all steps on new hosts. base is the directory that baseImage returned, dir is an empty directory for
// the hosts' files, and deb is the path of the Debian package.
type testFunc func(ctx context.Context, base, dir, deb string) error

// run runs the test with the newest Debian package, and once more if an emulated machine has hung.
func run(ctx context.Context, keep bool, test testFunc) error {
	began := time.Now()
	deb, err := newestPackage("build/berth_*.deb", "make deb")
	if err != nil {
		return err
	}
	base, err := baseImage(ctx)
	if err != nil {
		return err
	}

	err = runOnce(ctx, keep, base, deb, test)
	if errors.Is(err, errHung) {
		logf("%v; all steps are repeated on a new machine, with slower emulation", err)
		accelerator = safeAccelerator
		err = runOnce(ctx, keep, base, deb, test)
	}
	if err == nil {
		logf("all steps passed (%.0f s)", time.Since(began).Seconds())
	}
	return err
}

// errHung means that the emulated machine no longer responds while all its processors are busy.
// Software emulation hangs like this from time to time, independently of berth (see fastAccelerator).
var errHung = errors.New("the emulated machine hangs")

// runOnce runs the test in a temporary directory. If keep is set, the directory stays after a failure.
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

// testHost tests the Debian package on one host, and then the RPM package on another. It skips a host if -run selects
// none of its steps.
func testHost(ctx context.Context, base, dir, deb string) error {
	pattern, err := regexp.Compile(*only)
	if err != nil {
		return fmt.Errorf("-run: %w", err)
	}

	hosts := []struct{ install, steps []step[*hostTest] }{
		{installSteps, steps},
		{selinuxInstallSteps, selinuxSteps},
	}
	matched := false
	for _, host := range hosts {
		selected := slices.DeleteFunc(slices.Clone(host.steps), func(s step[*hostTest]) bool {
			return !pattern.MatchString(s.what)
		})
		if len(selected) == 0 {
			continue
		}

		matched = true
		if err := runOnNewHost(ctx, base, dir, deb, slices.Concat(host.install, selected)); err != nil {
			return err
		}
	}

	if !matched {
		return fmt.Errorf("-run: no step matches %q", *only)
	}
	return nil
}

func runOnNewHost(ctx context.Context, base, dir, deb string, steps []step[*hostTest]) error {
	m, err := newMachine(ctx, base, dir)
	if err != nil {
		return err
	}
	defer m.powerOff()

	host := &hostTest{machine: m, deb: deb}
	if !*hold {
		return runSteps(ctx, host, steps)
	}

	// With -hold, run one step at a time, and pause after each failure.
	var errs []error
	for i := range steps {
		err := runSteps(ctx, host, steps[i:i+1])
		if err == nil {
			continue
		}

		errs = append(errs, err)
		logf("%v", err)
		logf("to log in: ssh -i %s/key -p %d root@127.0.0.1. To go on with the next step, press Enter", base, m.sshPort)
		if !waitForEnter(ctx) {
			break
		}
	}
	return errors.Join(errs...)
}

// waitForEnter reports whether a line was typed before ctx was done.
func waitForEnter(ctx context.Context) bool {
	typed := make(chan bool, 1)
	go func() { typed <- bufio.NewScanner(os.Stdin).Scan() }()

	select {
	case ok := <-typed:
		return ok
	case <-ctx.Done():
		return false
	}
}

// subject is the host or the cluster that steps check.
type subject interface {
	isHung(ctx context.Context) bool
	printDiagnostics(ctx context.Context)
}

// runSteps runs steps in order, and stops at the first one that fails.
func runSteps[T subject](ctx context.Context, subject T, steps []step[T]) error {
	for _, s := range steps {
		start := time.Now()
		if err := s.do(ctx, subject); err != nil {
			if subject.isHung(ctx) {
				return fmt.Errorf("%s: %w: %w", s.what, errHung, err)
			}
			subject.printDiagnostics(context.WithoutCancel(ctx))
			return fmt.Errorf("%s: %w", s.what, err)
		}
		logf("ok: %s (%.1f s)", s.what, time.Since(start).Seconds())
	}
	return nil
}

// newestPackage returns the newest file that matches pattern. command is the one that builds such a file.
func newestPackage(pattern, command string) (string, error) {
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		return "", fmt.Errorf("no package matches %s: run %s", pattern, command)
	}
	return slices.MinFunc(files, newestFirst), nil
}

func newestFirst(a, b string) int { return modTime(b).Compare(modTime(a)) }

func modTime(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
