// Package attacks attacks berthd as a malicious tenant, node, image or unauthenticated client, using real binaries,
// containers and sockets. See docs/internals/attacks.md for the list.
package attacks

import (
	"os"
	"testing"

	"berth/test/support/daemon"
	"berth/test/support/tier"
)

func TestMain(m *testing.M) {
	tier.Gate(m)
	os.Exit(daemon.Main(m, "attacks"))
}
