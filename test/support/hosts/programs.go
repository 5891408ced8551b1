package hosts

import (
	"fmt"
	"os"

	"berth/test/support/programs"
)

// RunTests builds the programs of berth in a temporary folder, runs the tests of a package, and returns the exit code.
// RunTests sets *bin to the folder before the first test, and removes the folder after the last test.
func RunTests(tests interface{ Run() int }, bin *string) int {
	dir, err := os.MkdirTemp("", "berth-programs-")
	if err == nil {
		defer os.RemoveAll(dir)
		err = programs.Build(dir, programs.All)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	*bin = dir
	return tests.Run()
}
