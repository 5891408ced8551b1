package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// cacheDir has a file for each package that passed in "make test".
const cacheDir = "build/test-cache"

// cache remembers which packages passed, and with which inputs. A nil cache remembers nothing.
//
// Go's own test cache won't do: it misses changes to the programs that a test builds and to the files that child
// processes read.
type cache struct {
	root     string
	env      []string
	settings string // inputs of every package that aren't files
	tree     *tree
	sources  sources
}

// cacheEntry records a package's last passing run.
type cacheEntry struct {
	Inputs   inputs
	Checksum string
	Passed   int
}

// sharedVariable matches the environment variables that the toolchain or a package initializer may read.
var sharedVariable = regexp.MustCompile(`^(GO|CGO_|CC=|BERTH_|RAPID_|TZ=|PATH=)`)

// openCache reads the source tree as it is before the tests run.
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
	variables := slices.DeleteFunc(slices.Sorted(slices.Values(r.env)), func(v string) bool { return !sharedVariable.MatchString(v) })
	c := &cache{root: r.dir, env: r.env, settings: fmt.Sprintln(toolchain, os.Geteuid(), variables), tree: files, sources: sources}
	return c, os.MkdirAll(filepath.Join(r.dir, cacheDir), 0o755)
}

// lookup reports whether a package has passed with the inputs that it has now, and how many tests did.
func (c *cache) lookup(b batch, pkg string) (passed int, ok bool) {
	if c == nil {
		return 0, false
	}
	var entry cacheEntry
	text, err := os.ReadFile(c.file(b, pkg))
	if err != nil || json.Unmarshal(text, &entry) != nil {
		return 0, false
	}
	return entry.Passed, entry.Checksum == c.checksum(pkg, entry.Inputs)
}

// store remembers a package if all its tests ran and passed, and otherwise forgets it. accessLog is the file that the
// test binary wrote for -test.testlogfile. Errors are ignored, since the package then just runs again.
func (c *cache) store(b batch, pkg string, found result, accessLog string) {
	if c == nil {
		return
	}
	_ = os.Remove(c.file(b, pkg))
	in, err := readAccessLog(accessLog, c.root, pkg)
	if err != nil || len(found.Failed) > 0 || len(found.LeftOut) > 0 {
		return
	}
	if c.tree.wasEdited(c.paths(pkg, in)) { // it's unknown which version the tests saw
		return
	}
	if text, err := json.Marshal(cacheEntry{in, c.checksum(pkg, in), found.Passed}); err == nil {
		_ = os.WriteFile(c.file(b, pkg), text, 0o644)
	}
}

func (c *cache) file(b batch, pkg string) string {
	return filepath.Join(c.root, cacheDir, url.PathEscape(b.name+"/"+pkg)+".json")
}

func (c *cache) paths(pkg string, in inputs) []string {
	return append(c.sources.paths(pkg), in.Paths...)
}

func (c *cache) checksum(pkg string, in inputs) string {
	sum := sha256.New()
	fmt.Fprintln(sum, c.settings)
	for _, name := range in.Variables {
		for _, variable := range c.env {
			if strings.HasPrefix(variable, name+"=") {
				fmt.Fprintln(sum, variable)
			}
		}
	}
	for _, f := range c.tree.filesAt(c.paths(pkg, in)) {
		fmt.Fprintln(sum, f.name, f.info.Mode(), f.checksum)
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}
