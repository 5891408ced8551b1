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

// findFileProblems reads the files that a configuration names, and returns the errors with which berthd wouldn't start.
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

// checkConfigFiles is findFileProblems for the present role of this host. It ignores unreadable credentials of systemd,
// because commands such as berthd config check run outside the unit of berthd.
func checkConfigFiles(c config.Config) error {
	m, err := cluster.LoadJoinState(c.DataDir) // fails for users other than root, who can't read secret files either
	problems := findFileProblems(c, err == nil && m.Role == trust.Server)
	return errors.Join(slices.DeleteFunc(problems, func(err error) bool {
		file, ok := errors.AsType[*fs.PathError](err)
		return ok && strings.HasPrefix(file.Path, "/run/credentials/") // systemd provides these files only for the running unit
	})...)
}

// checkServerConfig returns why berthd couldn't start as a server, which reads more files than a worker.
func checkServerConfig(c config.Config) error {
	return cmp.Or(findFileProblems(c, true /* isServer */)...)
}
