// Package attacks attacks berthd as a tenant, a node, an image or a stranger could: with the real
// binaries, containers and sockets. docs/internals/attacks.md lists the attacks.
package attacks

import (
	"os"
	"testing"

	"berth/test/daemon"
	"berth/test/tier"
)

func TestMain(m *testing.M) {
	tier.Gate(m)
	os.Exit(daemon.Main(m, "attacks"))
}
