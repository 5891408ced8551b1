package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// cacheDir holds one file for each package that passed in "make test".
const cacheDir = "build/test-cache"

// cache remembers which packages passed, and with which inputs, so that "make test" can skip them until an input
// changes. The inputs are a package's sources, the files that its tests accessed, the toolchain, the user ID and the
// environment. A nil cache remembers nothing.
//
// Go's own test cache isn't enough: it misses changes to the programs that a test builds and to the files that child
// processes read.
type cache struct {
	root     string  // the module's root directory
	settings string  // the inputs other than files, which all packages share
	tree     *tree   // a snapshot of the module's files, taken before the tests run
	sources  sources // the module's packages and their imports
}

// cacheEntry records a package's last passing run.
type cacheEntry struct {
	Accessed []string // paths that the tests opened, relative to the module
	Checksum string   // covers all of the package's inputs
	Passed   int      // number of tests that passed
}

// openCache opens the cache, and takes a snapshot of the source tree before the tests run.
func (r *runner) openCache() (*cache, error) {
	files, err := readTree(r.dir)
	if err != nil {
		return nil, err
	}

	toolchain, err := r.output("go", "env", "GOVERSION", "GOFLAGS", "GOEXPERIMENT", "CGO_ENABLED")
	if err != nil {
		return nil, err
	}

	sources, err := r.listSources()
	if err != nil {
		return nil, err
	}

	env := describeEnv(minimalEnv(r.env))
	settings := fmt.Sprintln(toolchain, os.Geteuid(), env)
	c := &cache{root: r.dir, settings: settings, tree: files, sources: sources}
	return c, os.MkdirAll(filepath.Join(r.dir, cacheDir), 0o755)
}

// describeEnv returns the environment in a form that can be hashed. It lists the variables in env, and adds a checksum
// of the data after each variable that points to external test data, such as BERTH_SPECS.
func describeEnv(env []string) (lines []string) {
	for _, variable := range env {
		lines = append(lines, variable)

		name, value, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "BERTH_") && filepath.IsAbs(value) {
			data, err := readTree(value)
			lines = append(lines, fmt.Sprint(data.checksum([]string{"."}), err))
		}
	}
	return lines
}

// lookup reports whether a package has already passed with its current inputs, and how many of its tests passed.
func (c *cache) lookup(b batch, pkg string) (passed int, ok bool) {
	if c == nil {
		return 0, false
	}

	text, err := os.ReadFile(c.file(b, pkg))
	if err != nil {
		return 0, false
	}
	var entry cacheEntry
	if err := json.Unmarshal(text, &entry); err != nil {
		return 0, false
	}
	return entry.Passed, entry.Checksum == c.checksum(pkg, entry.Accessed)
}

// store remembers a package if all its tests ran and passed, and otherwise forgets it. accessLog is the file that the
// test binary wrote for -test.testlogfile. Errors are ignored, since the package then just runs again.
func (c *cache) store(b batch, pkg string, outcome result, accessLog string) {
	if c == nil {
		return
	}

	_ = os.Remove(c.file(b, pkg))
	accessed, err := readAccessLog(accessLog, c.root, pkg)
	if err != nil || len(outcome.Failed) > 0 || len(outcome.LeftOut) > 0 {
		return
	}
	if c.tree.wasEdited(c.paths(pkg, accessed)) {
		return // an input changed during the run, so we can't tell which version the tests saw
	}

	entry := cacheEntry{Accessed: accessed, Checksum: c.checksum(pkg, accessed), Passed: outcome.Passed}
	text, err := json.Marshal(entry)
	if err != nil {
		return
	}
	_ = os.WriteFile(c.file(b, pkg), text, 0o644)
}

// file returns the path of a package's cache entry.
func (c *cache) file(b batch, pkg string) string {
	return filepath.Join(c.root, cacheDir, url.PathEscape(b.name+"/"+pkg)+".json")
}

// paths returns all paths that a package's result depends on: its sources, and the paths that its tests accessed.
func (c *cache) paths(pkg string, accessed []string) []string {
	return append(c.sources.paths(pkg), accessed...)
}

// checksum returns a checksum of all of a package's inputs.
func (c *cache) checksum(pkg string, accessed []string) string {
	files := c.tree.checksum(c.paths(pkg, accessed))
	return fmt.Sprintf("%x", sha256.Sum256([]byte(c.settings+files)))
}
