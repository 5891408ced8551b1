package tier

import (
	"flag"
	"fmt"
	"os"
	"reflect"
	"runtime/debug"
	"strings"
	"testing"
)

// Skip skips a test. In TestMain, it reports each test of the package as skipped and exits, so the package's setup
// doesn't run.
func Skip(s Subject, reason string) {
	skip(s, func(string) string { return reason })
}

// SkipUnlessSelected skips tests that "go test ./..." shouldn't run, because they take minutes or change the machine.
// It does nothing in a benchmark, or if the -run flag is set. test/tools/runner always sets that flag. The skip message
// gives the reason and the command that runs the test.
func SkipUnlessSelected(s Subject, reason string) {
	if !flag.Parsed() {
		flag.Parse()
	}

	_, benchmark := s.(*testing.B)
	if benchmark || flag.Lookup("test.run").Value.String() != "" {
		return
	}

	skip(s, func(name string) string {
		test, _, _ := strings.Cut(name, "/")
		return fmt.Sprintf("%s. To run it: go test %s -run '^%s$' -timeout 1h", reason, packageUnderTest(), test)
	})
}

// skip skips one test, or every test in the package if s is a *testing.M. message returns the skip message for the test
// with the given name.
func skip(s Subject, message func(name string) string) {
	m, wholePackage := s.(*testing.M)
	if !wholePackage {
		t := s.(testing.TB)
		t.Skip(message(t.Name()))
		return
	}

	// Replace the body of every test with a skip.
	tests := testsOf(m)
	for i := range tests {
		tests[i].F = func(t *testing.T) { t.Skip(message(t.Name())) }
	}
	os.Exit(m.Run())
}

// testsOf returns m's own list of tests, so changing an element changes what m.Run runs. It reads a private field,
// because package testing has no way to skip a whole package. The usual workaround, exiting early, hides the tests even
// from "go test -v". test/tools/runner.TestPlainGoTest fails if a Go release changes the field.
func testsOf(m *testing.M) []testing.InternalTest {
	field := reflect.ValueOf(m).Elem().FieldByName("tests")
	readable := reflect.NewAt(field.Type(), field.Addr().UnsafePointer())
	return *readable.Interface().(*[]testing.InternalTest)
}

// packageUnderTest returns the import path of the package whose tests are running.
func packageUnderTest() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "."
	}
	return strings.TrimSuffix(info.Path, ".test")
}
