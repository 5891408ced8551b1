package main

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// binaries holds the compiled test binaries for one batch of packages.
type binaries struct {
	dir       string            // temporary directory that holds them all
	paths     map[string]string // keyed by package, for the packages that built
	test2json string            // Go's converter from test output to events
}

// build compiles and links the packages' tests, and records a failure if any of them doesn't build. The caller must
// remove the temporary directory, which is the dir field of the result.
func (r *runner) build(b batch, packages []string) binaries {
	dir, err := os.MkdirTemp(filepath.Join(r.dir, "build"), "test-binaries-")
	built := binaries{dir: dir, paths: map[string]string{}, test2json: filepath.Join(dir, "test2json")}
	if err != nil {
		r.Failed = append(r.Failed, problem{Where: "build", Why: []string{err.Error()}})
		return built
	}

	// Build test2json ourselves, because "go tool" would recompile the standard library with its own flags.
	if _, err := r.output("go", "build", "-ldflags=-s -w", "-o", built.test2json, "cmd/test2json"); err != nil {
		r.Failed = append(r.Failed, problem{Where: "build", Why: []string{err.Error()}})
		return built
	}

	for i, group := range groupByDistinctName(packages) {
		r.buildGroup(b, group, filepath.Join(dir, strconv.Itoa(i)), built.paths)
	}
	return built
}

// buildGroup builds the packages' test binaries in dir and adds them to paths. It uses a single go command, because
// the go command takes longer to start than most packages' tests take to run.
func (r *runner) buildGroup(b batch, packages []string, dir string, paths map[string]string) {
	goEnv := strings.Fields(os.Getenv("GO_ENV")) // NAME=value pairs for the go command, set by the Makefile
	race := fmt.Sprint("-race=", b.race)
	goTest := []string{"go", "test", "-c", "-vet=off", "-ldflags=-s -w", race, "-o", dir + "/"}
	args := slices.Concat([]string{"env"}, goEnv, goTest, asPatterns(packages))
	e := r.runLogged("build", r.command(args...))

	// A package has built if its binary exists.
	var broken []string
	for _, pkg := range packages {
		binary := filepath.Join(dir, path.Base(pkg)+".test")
		if _, err := os.Stat(binary); err == nil {
			paths[pkg] = binary
		} else {
			broken = append(broken, pkg)
		}
	}

	status := "built"
	if len(broken) > 0 {
		status = "FAIL"
		fmt.Fprint(r.out, e.output)
		r.Failed = append(r.Failed, problem{Where: "to build " + strings.Join(broken, ", "), Why: excerpt(e.output)})
	}
	r.printStatus(status, countPackages(len(packages)), e)
}

// groupByDistinctName splits packages so that no two in a group share a base name, as "go test -c" requires.
func groupByDistinctName(packages []string) (groups [][]string) {
	seen := map[string]int{}
	for _, pkg := range packages {
		// A package goes into the first group that doesn't have its base name yet.
		base := path.Base(pkg)
		i := seen[base]
		seen[base]++
		if i == len(groups) {
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], pkg)
	}
	return groups
}

// asPatterns turns directories into package arguments for the go command.
func asPatterns(packages []string) []string {
	patterns := slices.Clone(packages)
	for i := range patterns {
		patterns[i] = "./" + patterns[i]
	}
	return patterns
}

func countPackages(n int) string {
	if n == 1 {
		return "1 package"
	}
	return fmt.Sprint(n, " packages")
}
