package main

import (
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
	// Loading the join state, which holds the role, fails for users other than root. Treat the node as a worker in that
	// case, since those users can't read a server's secret files either.
	joinState, err := cluster.LoadJoinState(c.DataDir)
	isServer := err == nil && joinState.Role == trust.Server

	// Ignore unreadable systemd credentials. They only exist for the running unit, and commands such as
	// "berthd config check" run outside it.
	problems := slices.DeleteFunc(findFileProblems(c, isServer), func(err error) bool {
		pathErr, ok := errors.AsType[*fs.PathError](err)
		return ok && strings.HasPrefix(pathErr.Path, "/run/credentials/")
	})
	return errors.Join(problems...)
}

// checkServerConfig returns the first problem that would keep berthd from starting as a server, which reads more
// files than a worker does.
func checkServerConfig(c config.Config) error {
	for _, err := range findFileProblems(c, true /* isServer */) {
		if err != nil {
			return err
		}
	}
	return nil
}
