package hosts

import (
	"fmt"
	"os"

	"berth/test/support/programs"
)

// RunTests builds berth's programs in a temporary directory, runs a package's tests, and returns the exit code. It
// sets *bin to the directory before the first test, and removes the directory after the last.
func RunTests(tests interface{ Run() int }, bin *string) int {
	dir, err := os.MkdirTemp("", "berth-programs-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)

	if err := programs.Build(dir, programs.All); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}

	*bin = dir
	return tests.Run()
}
