// Package mutation builds tests with injected bugs, to prove that the tests catch them. It uses a go build overlay, so
// the source tree isn't modified.
//
// Build compiles all bugs into one test binary, and Run enables one of them by name. To make that work, Build adds a
// string variable called planted to each edited package. It holds the name of the enabled bug.
package mutation

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Edit injects a bug by replacing Old, which must occur exactly once in File, with New. File is relative to the test's
// directory. New can check the variable planted to see whether its bug is enabled.
type Edit struct{ File, Old, New string }

// Build builds the tests in the current directory with the edits applied, and returns the path of the test binary.
func Build(t *testing.T, edits []Edit) (program string) {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}

	// Write each edited file to a temporary directory, and map the original's path to it.
	temp := t.TempDir()
	replace := map[string]string{}
	for file, text := range apply(t, edits) {
		source, err := filepath.Abs(file)
		must(err)
		replace[source] = filepath.Join(temp, fmt.Sprint(len(replace), ".go"))
		must(os.WriteFile(replace[source], []byte(text), 0o600))
	}

	overlay, err := json.Marshal(struct{ Replace map[string]string }{replace})
	must(err)
	overlayFile := filepath.Join(temp, "overlay.json")
	must(os.WriteFile(overlayFile, overlay, 0o600))

	program = filepath.Join(temp, "planted.test")
	// #nosec G204 -- our own files
	build := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay="+overlayFile, "-o", program, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build with planted bugs: %v\n%s", err, out)
	}
	return program
}

// Check fails the test if an edit no longer fits its file. Unlike Build it's fast, so "make test" can run it.
func Check(t *testing.T, edits []Edit) {
	t.Helper()
	apply(t, edits)
}

// apply returns the contents of the edited files, keyed by path. For each edited package, the result also includes a
// new file that declares the variable planted. Each package must be named after its directory.
func apply(t *testing.T, edits []Edit) map[string]string {
	sources := map[string]string{}
	for _, e := range edits {
		// On the first edit of a file, read it and add planted.go next to it.
		if sources[e.File] == "" {
			text, err := os.ReadFile(e.File)
			if err != nil {
				t.Fatal(err)
			}
			sources[e.File] = string(text)

			dir, _ := filepath.Abs(filepath.Dir(e.File)) // Build calls Abs too, and reports the error
			sources[filepath.Join(dir, "planted.go")] = "package " + filepath.Base(dir) +
				"\n\nimport \"os\"\n\nvar planted = os.Getenv(\"BERTH_BUG\")\n"
		}

		if n := strings.Count(sources[e.File], e.Old); n != 1 {
			t.Errorf("%s has the text %q %d times instead of once: change the planted edits", e.File, e.Old, n)
		}
		sources[e.File] = strings.Replace(sources[e.File], e.Old, e.New, 1)
	}

	if t.Failed() {
		t.FailNow()
	}
	return sources
}

// Run runs a test binary from Build with one bug enabled, and returns its output. The error is nil if the tests pass.
func Run(program, bug string, args ...string) ([]byte, error) {
	run := exec.Command(program, args...) // #nosec G204 -- our own test
	run.Env = append(os.Environ(), "GOMAXPROCS=1", "BERTH_TORTURE=", "BERTH_BUG="+bug)
	return run.CombinedOutput()
}
