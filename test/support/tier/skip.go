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
// It does nothing in a benchmark, or if the -run flag is set, as it always is under the runner. The skip message gives
// the reason and the command that runs the test.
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

func skip(s Subject, message func(name string) string) {
	m, wholePackage := s.(*testing.M)
	if !wholePackage {
		t := s.(testing.TB)
		t.Skip(message(t.Name()))
		return
	}

	tests := testsOf(m)
	for i := range tests {
		tests[i].F = func(t *testing.T) { t.Skip(message(t.Name())) }
	}
	os.Exit(m.Run())
}

// testsOf returns the slice that m.Run takes its tests from. Package testing has no way to skip a whole package, and
// the usual substitute, exiting early, hides the tests even from "go test -v". So this reads a private field.
// test/tools/runner.TestPlainGoTest fails if a Go release changes it.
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
