// Package testenv keeps tests away from the GPUs and the berth cluster of the machine that they run on.
package testenv

import (
	"cmp"
	"os"
	"regexp"
	"strings"
	"syscall"

	"berth/gpu/simulated"
)

// testSetting matches the names of the BERTH_* variables that are meant for tests.
var testSetting = regexp.MustCompile(
	`^BERTH_(TEST_\w+|UNIT_TESTS|BUSYBOX|SPECS|GPU_DUMPS|TORTURE|SEED|FREEZE|BENCH_\w+)$`)

// Isolate resets this process's environment and umask, which the programs that it starts will inherit. Call it before
// the first test.
func Isolate() {
	// Variables such as BERTH_ADDR and BERTH_DATA_DIR would point berth and berthd at a real cluster.
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "BERTH_") && !testSetting.MatchString(name) {
			check(os.Unsetenv(name))
		}
	}

	// Ignore any real GPU driver, and the user's preference for output without colors.
	check(os.Setenv(simulated.IgnoreDriverVariable, "1"))
	check(os.Unsetenv("NO_COLOR"))

	// Downloads may need the machine's HTTP proxy, but curl must not use it to reach the tests' own servers.
	noProxy := "localhost,.localhost,127.0.0.1,::1"
	existing := cmp.Or(os.Getenv("no_proxy"), os.Getenv("NO_PROXY"))
	if existing == "*" {
		noProxy = existing
	} else if existing != "" {
		noProxy += "," + existing
	}
	check(os.Setenv("no_proxy", noProxy))
	check(os.Setenv("NO_PROXY", noProxy))

	syscall.Umask(0o022)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
