package cluster

import (
	"flag"
	"testing"

	"berth/test/support/memnet"
)

var usesTCP = flag.Bool("tcp", false, "use TCP and real time instead of a network in memory and simulated time")

// onMemnet runs a test in simulated time, with a network in memory. Raft, TLS, sessions and files are real.
func onMemnet(t *testing.T, test func(*testing.T)) {
	if *usesTCP {
		test(t)
		return
	}
	memnet.Run(t, func(t *testing.T, _ *memnet.Network) { test(t) })
}
