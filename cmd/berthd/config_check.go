package main

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"berth/api"
	"berth/cluster"
	"berth/cluster/trust"
	"berth/daemon/config"
)

// findFileProblems reads the files that c refers to and returns the errors that would keep berthd from starting.
// The result includes a nil for each check that passed.
func findFileProblems(c config.Config, isServer bool) []error {
	_, prepareErr := prepareConfig(c, isServer)
	_, metricsErr := loadMetrics(c.Metrics)
	problems := []error{prepareErr, metricsErr}
	if isServer {
		_, acmeErr := c.ACME.Load()
		_, proxyErr := c.Proxy.Load()
		problems = append(problems, acmeErr, proxyErr, c.Auth.Configure(&api.Config{}))
	}
	return problems
}

// checkConfigFiles checks the files that c refers to, given this node's current role.
func checkConfigFiles(c config.Config) error {
	m, err := cluster.LoadJoinState(c.DataDir) // fails for users other than root, who can't read secret files either
	problems := findFileProblems(c, err == nil && m.Role == trust.Server)
	return errors.Join(slices.DeleteFunc(problems, func(err error) bool {
		file, ok := errors.AsType[*fs.PathError](err)
		return ok && strings.HasPrefix(file.Path, "/run/credentials/") // systemd provides these files only for the running unit
	})...)
}

// checkServerConfig returns the first problem that would keep berthd from starting as a server, which reads more
// files than a worker does.
func checkServerConfig(c config.Config) error {
	return cmp.Or(findFileProblems(c, true /* isServer */)...)
}
