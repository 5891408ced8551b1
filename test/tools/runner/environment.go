package main

import (
	"fmt"
	"os"
	"strings"

	"berth/test/support/testenv"
)

// isolate gives all tests and scripts the same settings on every machine.
func isolate() {
	testenv.Isolate()

	// Both names are valid, so neither call can fail.
	_ = os.Setenv("TZ", "UTC")
	_ = os.Setenv("LC_ALL", "C.UTF-8")
}

// makeHome creates an empty home directory, so that tests neither read nor change the user's settings for git, berth
// and other programs. It also returns the variables that point tests at it. The caller must remove the directory.
func (r *runner) makeHome() (dir string, env []string, err error) {
	// Go's settings and caches default to places in the real home directory. Pin them, so that tests keep using them.
	names := []string{"GOROOT", "GOENV", "GOPATH", "GOCACHE", "GOMODCACHE"}
	output, err := r.output(append([]string{"go", "env"}, names...)...)
	if err != nil {
		return "", nil, err
	}

	values := strings.Split(output, "\n")
	if len(values) != len(names) {
		return "", nil, fmt.Errorf("unexpected output of go env: %q", output)
	}
	for i, name := range names {
		env = append(env, name+"="+values[i])
	}

	// Put the real go binary first in PATH. The one there now may be a version manager's wrapper, which needs the real
	// home directory.
	goroot := values[0]
	env = append(env, "PATH="+goroot+"/bin:"+os.Getenv("PATH"))

	dir, err = os.MkdirTemp("/tmp", "berth-home-")
	if err != nil {
		return "", nil, err
	}
	return dir, append(env, "HOME="+dir, "GIT_CONFIG_NOSYSTEM=1"), nil
}
