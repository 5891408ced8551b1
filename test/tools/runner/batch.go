package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"berth/test/support/need"
)

// batch is a set of tests that run with the same settings.
type batch struct {
	name           string
	selects        func(test) bool // reports whether a test belongs to the batch
	flags, env     []string        // passed to the test binaries
	packagesAtOnce int             // how many packages run in parallel; defaults to 1
	race           bool            // build with the race detector
	useMinimalEnv  bool            // give the tests an empty home directory and only the variables that minimalEnv keeps
	rootless       bool            // drop root privileges, so that no test can silently depend on them
}

// runBatch runs a batch's tests. It builds all packages before it runs any, so that no test competes with the compiler.
func (r *runner) runBatch(b batch) {
	names := r.namesByPackage(b)
	if len(names) == 0 || r.ctx.Err() != nil {
		return
	}

	fmt.Fprintf(r.out, "== tests: %s\n", b.name)
	r.dropCached(b, names)
	if len(names) == 0 {
		return
	}

	// Start large packages first, so that none is left running alone at the end. A testscript file (.txtar) counts as
	// ten tests.
	size := func(pkg string) int {
		scripts, _ := filepath.Glob(filepath.Join(r.dir, pkg, "testdata/*/*.txtar")) // the pattern is valid
		return len(names[pkg]) + 10*len(scripts)
	}
	packages := slices.SortedFunc(maps.Keys(names), func(a, b string) int {
		return cmp.Or(size(b)-size(a), cmp.Compare(a, b))
	})

	fmt.Fprintf(r.out, "building %s\n", countPackages(len(packages)))
	built := r.build(b, packages)
	defer os.RemoveAll(built.dir)

	if b.useMinimalEnv {
		home, env, err := r.makeHome()
		if err != nil {
			r.Failed = append(r.Failed, problem{Where: "to create a home directory", Why: []string{err.Error()}})
			return
		}
		defer os.RemoveAll(home)
		b.env = slices.Concat(b.env, env)
	}

	var running sync.WaitGroup
	slots := make(chan struct{}, max(b.packagesAtOnce, 1))
	for _, pkg := range packages {
		if built.paths[pkg] == "" {
			continue // the package didn't build
		}

		slots <- struct{}{}
		if r.ctx.Err() != nil {
			break
		}

		running.Go(func() {
			defer func() { <-slots }()
			pkgResult := r.runPackage(b, built, pkg, names[pkg])

			r.mu.Lock()
			defer r.mu.Unlock()
			r.add(pkgResult)
		})
	}
	running.Wait()
}

// namesByPackage returns the names of the tests that a batch selects, keyed by package.
func (r *runner) namesByPackage(b batch) map[string][]string {
	names := map[string][]string{}
	for _, t := range r.tests {
		if b.selects(t) {
			names[t.pkg] = append(names[t.pkg], t.name)
		}
	}
	return names
}

// dropCached deletes a package from names if it has already passed with the same inputs, and counts its tests as
// passed.
func (r *runner) dropCached(b batch, names map[string][]string) {
	total := len(names)
	for pkg := range names {
		if passed, ok := r.cache.lookup(b, pkg); ok {
			r.Passed += passed
			r.Cached += passed
			delete(names, pkg)
		}
	}
	if len(names) < total {
		fmt.Fprintf(r.out, "cached   %s\n", countPackages(total-len(names)))
	}
}

// runPackage runs the named tests of a package. It prints the output of any failures, and a status line.
func (r *runner) runPackage(b batch, built binaries, pkg string, names []string) result {
	dir := filepath.Join(r.dir, pkg)
	accessLog := built.paths[pkg] + ".log" // lists the files that the tests use, for the cache

	// Run the binary through env(1) to adjust its environment. Unset GOTMPDIR, because t.TempDir would prefer it to
	// TMPDIR, and it may be too long for socket paths or inaccessible to a test that has dropped root.
	args := append([]string{"env", "-u", "GOGC", "-u", "GOTMPDIR", "PWD=" + dir}, b.env...)
	if temp, ok := makeMemoryDir(pkg); ok {
		defer os.RemoveAll(temp)
		args = append(args, "TMPDIR="+temp)
	}
	if b.rootless {
		// Only unit tests are rootless. A high GOGC saves them CPU time. Other batches keep the default, because their
		// daemons must run as they do in production.
		args = append(args, "GOGC=400", need.UnitVariable+"=1")
		if r.canDropRoot() {
			args = append(args, strings.Fields(withoutRoot)...)
		}
	}

	runFlag := "-test.run=^(" + strings.Join(names, "|") + ")$"
	args = append(args, built.paths[pkg], "-test.v=test2json", "-test.paniconexit0", "-test.timeout=3h", runFlag)
	if r.cache != nil {
		args = append(args, "-test.testlogfile="+accessLog)
	}
	args = append(args, b.flags...)

	cmd := r.command(args...)
	cmd.Dir = dir
	if b.useMinimalEnv {
		cmd.Env = minimalEnv(cmd.Env)
	}

	run := r.runLogged(b.name+"-"+pkg, cmd)
	run = r.convertToEvents(built, run)
	pkgResult, failedOutput := readEvents(os.DirFS(r.dir), pkg, names, run)
	r.cache.store(b, pkg, pkgResult, accessLog)

	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprint(r.out, failedOutput)
	r.printStatus(pkgResult.status(), pkg, run)
	return pkgResult
}

// convertToEvents replaces a test binary's output with what "go test -json" would print.
func (r *runner) convertToEvents(built binaries, e execution) execution {
	convert := exec.CommandContext(context.WithoutCancel(r.ctx), built.test2json)
	convert.Stdin = strings.NewReader(e.output)
	events, err := convert.Output()
	e.output = string(events)
	e.err = errors.Join(e.err, err)
	return e
}

// withoutRoot is a command prefix that runs a program in a user namespace where root is mapped to UID 1000. The program
// has no capabilities, but can still access root's files.
const withoutRoot = "unshare --map-user=1000 --map-group=1000"

// canDropRoot reports whether this process is root and can run tests under withoutRoot. The prefix doesn't work if
// user namespaces are unavailable, or if the source tree or the go command is in another user's directory. UID 1000
// must also have an account, because ssh requires one.
func (r *runner) canDropRoot() bool {
	if os.Geteuid() != 0 {
		return false
	}
	check := "getent passwd 1000 && " + withoutRoot + ` test -w "$PWD" -a -x "$(command -v go)"`
	err := r.command("sh", "-c", check).Run()
	return err == nil
}

// makeMemoryDir creates an in-memory directory for a package's temporary files, if possible. On a busy disk, a single
// write can take longer than a test cluster's Raft election timeout.
func makeMemoryDir(pkg string) (dir string, ok bool) {
	const (
		memory       = "/dev/shm"
		minFreeBytes = 2 << 30
	)

	// Packages that might start containers need a real disk. The simulated clusters of simrack don't start any.
	top, _, _ := strings.Cut(pkg, "/")
	mayStartContainers := top == "runtime" || (top == "test" && pkg != simrack)
	if mayStartContainers {
		return "", false
	}

	var stat unix.Statfs_t
	if err := unix.Statfs(memory, &stat); err != nil {
		return "", false
	}
	noExec := stat.Flags&unix.ST_NOEXEC != 0
	freeBytes := stat.Bavail * uint64(stat.Bsize)
	if noExec || freeBytes < minFreeBytes {
		return "", false
	}

	dir, err := os.MkdirTemp(memory, "")
	if err != nil {
		return dir, false
	}

	// Some tests start programs as another user.
	err = os.Chmod(dir, 0o755)
	return dir, err == nil
}
