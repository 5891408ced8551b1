package rules

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestSimulatedGPUsOfTestsAreSteady finds code below test/ that starts berthd with simulated GPUs that idle and fail from
// time to time. The tests themselves get their daemons from that code.
func TestSimulatedGPUsOfTestsAreSteady(t *testing.T) {
	simulates, isSteady := regexp.MustCompile(`(?i)simulate[-_]gpus`), regexp.MustCompile(`(?i)simulate[-_]steady=true`)
	files := os.DirFS("..")
	err := fs.WalkDir(files, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || strings.HasSuffix(name, "_test.go") || !strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, ".sh") {
			return err
		}
		text, err := fs.ReadFile(files, name)
		if simulates.Match(text) && !isSteady.Match(text) {
			t.Errorf("test/%s: add --simulate-steady=true, or a GPU fails ten minutes after the start of berthd", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
