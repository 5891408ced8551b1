package main

import (
	"io"
	"testing"

	"berth/test/support/arguments"
	"berth/test/support/tier"
)

// TestNoSecretArguments requires that secrets come from files, the environment or standard input. The keys of TLS are
// paths.
func TestNoSecretArguments(t *testing.T) {
	tier.Invariant(t)
	for _, found := range arguments.OfCommands(command(io.Discard, io.Discard), "tls-key", "metrics-tls-key") {
		t.Errorf("all users of the host can read the secret of %s", found)
	}
}
