package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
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
	selects        func(test) bool
	flags, env     []string // of "go test"
	packagesAtOnce int      // 0: one
	isRace         bool
	isRootless     bool // root gives up its rights, so that a test can't depend on them unnoticed
}

// runBatch compiles the packages of a batch, and then runs their tests. So no test competes with the compiler, and the
// processor time of the tests hardly depends on the build cache.
func (r *runner) runBatch(b batch) {
	names := r.namesByPackage(b)
	if len(names) == 0 || r.ctx.Err() != nil {
		return
	}
	// Large packages start first, so that no package runs alone at the end.
	size := func(pkg string) int {
		scripts, _ := filepath.Glob(filepath.Join(r.dir, pkg, "testdata/*/*.txtar")) // the pattern is valid
		return len(names[pkg]) + 10*len(scripts)
	}
	packages := slices.SortedFunc(maps.Keys(names), func(a, b string) int { return cmp.Or(size(b)-size(a), cmp.Compare(a, b)) })
	fmt.Fprintf(r.out, "== tests: %s\n", b.name)
	r.compile(b, packages)

	var running sync.WaitGroup
	slots := make(chan struct{}, max(b.packagesAtOnce, 1))
	for _, pkg := range packages {
		if slots <- struct{}{}; r.ctx.Err() != nil {
			break
		}
		running.Go(func() {
			defer func() { <-slots }()
			found := r.runPackage(b, pkg, names[pkg])
			r.mu.Lock()
			defer r.mu.Unlock()
			r.add(found)
		})
	}
	running.Wait()
}

func (r *runner) namesByPackage(b batch) map[string][]string {
	names := map[string][]string{}
	for _, t := range r.tests {
		if b.selects(t) {
			names[t.pkg] = append(names[t.pkg], t.name)
		}
	}
	return names
}

// goCommand returns a call of the go command. Compiler and linker are faster with fewer garbage collections.
func (b batch) goCommand(verb string, args ...string) []string {
	return slices.Concat([]string{"env", "GOGC=400"}, b.env, []string{"go", verb, fmt.Sprint("-race=", b.isRace)}, args)
}

// compile fills the build cache. It ignores errors, because "go test" reports them for each package.
func (r *runner) compile(b batch, packages []string) {
	args := b.goCommand("list", "-e", "-test", "-deps", "-export")
	for _, pkg := range packages {
		args = append(args, "./"+pkg)
	}
	r.printStatus("compiled", fmt.Sprint(len(packages), " packages"), r.runLogged("compile", r.command(args...)))
}

// runPackage runs some tests of a package, and prints a line for the package and the output of what has failed.
func (r *runner) runPackage(b batch, pkg string, names []string) result {
	wrapper := "env -u GOGC"
	if b.name == unit {
		wrapper = "env" // keeps GOGC, which saves processor time; in other batches, real daemons must run as they do on a host
	}
	if dir, ok := makeMemoryDir(pkg); ok {
		defer os.RemoveAll(dir)
		wrapper += " TMPDIR=" + dir
	}
	if b.isRootless {
		wrapper += " " + need.UnitVariable + "=1"
		if r.canGiveUpRoot() {
			wrapper += " " + withoutRoot
		}
	}
	args := b.goCommand("test", "./"+pkg, "-json", "-count=1", "-vet=off", "-timeout=3h", "-exec", wrapper, "-run", "^("+strings.Join(names, "|")+")$")
	e := r.runLogged(b.name+"-"+pkg, r.command(append(args, b.flags...)...))
	found, failedOutput := readEvents(os.DirFS(r.dir), pkg, names, e)

	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprint(r.out, failedOutput)
	r.printStatus(found.status(), pkg, e)
	return found
}

// withoutRoot starts a program as a user without capabilities, who owns the files of root.
const withoutRoot = "unshare --map-user=1000 --map-group=1000"

// canGiveUpRoot is false without user namespaces, if the source or Go is in a folder of another user, and if the user
// has no name, which ssh requires.
func (r *runner) canGiveUpRoot() bool {
	return os.Geteuid() == 0 && r.command("sh", "-c", "getent passwd 1000 && "+withoutRoot+` test -w "$PWD" -a -x "$(command -v go)"`).Run() == nil
}

// makeMemoryDir creates a folder in memory for the temporary files of a package: on a busy disk, a single write can
// take longer than the election timeout of a cluster. The packages that may start containers need a real disk.
func makeMemoryDir(pkg string) (dir string, ok bool) {
	const memory, minFreeBytes = "/dev/shm", 2 << 30
	var stat unix.Statfs_t
	if top, _, _ := strings.Cut(pkg, "/"); top == "runtime" || top == "test" && pkg != simrack || unix.Statfs(memory, &stat) != nil ||
		stat.Flags&unix.ST_NOEXEC != 0 || stat.Bavail*uint64(stat.Bsize) < minFreeBytes {
		return "", false
	}
	dir, err := os.MkdirTemp(memory, "")
	return dir, err == nil && os.Chmod(dir, 0o755) == nil // some tests start programs as another user
}
