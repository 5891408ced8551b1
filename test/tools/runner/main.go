// Command runner runs berth's tests, and ends with a summary of what failed and why. The Makefile calls it from the
// module's root directory.
//
// Each test belongs to a tier, which says when it runs. "make test" runs the unit tests and the main path, which is the
// few tests with real containers or servers. CI then runs the gate. The slow tests of "make test-full" are divided into
// named areas. See docs/internals/testing.md for details.
//
//	runner unit            runs the unit tests
//	runner test FILE       runs the unit tests and the main path, and saves the result in FILE
//	runner gate [FILE]     checks the result of "runner test" in FILE, and then runs the gate's tests
//	runner full [AREA…]    runs the given areas, or all of them
//	runner torture [AREA…] is like full, with larger test sizes and more areas
//	runner list            prints each test with its tier or area
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	isolate()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	r, err := newRunner(ctx, ".", os.Stdout)
	if err != nil {
		fatal(err)
	}
	if err := r.execute(os.Args[1:]); err != nil {
		fatal(err)
	}

	if len(r.Failed) > 0 {
		os.Exit(1)
	}
}

// fatal reports an error in the runner itself, as opposed to a failed test, and exits.
func fatal(err error) {
	fmt.Fprintln(os.Stderr, "tests:", err)
	os.Exit(2)
}

var errUsage = errors.New("usage: runner unit | test FILE | gate [FILE] | full [AREA…] | torture [AREA…] | list")

// execute runs a command line. Failed tests are recorded in the runner's result, not returned as an error.
func (r *runner) execute(args []string) (err error) {
	if len(args) == 0 {
		return errUsage
	}

	command := args[0]
	args = args[1:]

	switch {
	case command == "list":
		for _, t := range r.tests {
			fmt.Fprintf(r.out, "%s\t%s\t%s\n", t.tier, t.pkg, t.name)
		}
		return nil
	case command == "unit":
		r.runUnitTests()
	case command == "test" && len(args) == 1:
		r.runUnitTests()
		r.runBatch(gateBatch(mainPath))
		err = r.save(args[0])
	case command == "gate" && len(args) == 0:
		err = r.runGate("") // no earlier result to check
	case command == "gate" && len(args) == 1:
		err = r.runGate(args[0])
	case command == "full":
		err = r.runAreas(areas, args)
	case command == "torture":
		r.env = append(r.env, "BERTH_TORTURE=1")
		err = r.runAreas(tortureAreas, args)
	default:
		return errUsage
	}
	if err != nil {
		return err
	}

	r.printSummary()
	return nil
}
