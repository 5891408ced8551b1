package main

import (
	"bytes"
	"strings"
	"testing"
)

// TestHiddenKeys checks that the keys for tests work, and that operators don't have to read about them.
func TestHiddenKeys(t *testing.T) {
	for _, args := range [][]string{{"config", "keys"}, {"run", "--help"}, {"config", "check", "--config", "/dev/null"}} {
		var out bytes.Buffer
		if code := run(t.Context(), args, &out, &out); code != 0 || !strings.Contains(out.String(), "subnet") || strings.Contains(out.String(), "berth0") {
			t.Errorf("berthd %s ends with %d, and must show network.subnet but not network.bridge:\n%s", args, code, &out)
		}
	}
	var out bytes.Buffer
	run(t.Context(), []string{"config", "check", "--config", "/dev/null", "--network-bridge", "test0"}, &out, &out)
	if !strings.Contains(out.String(), "network.bridge = test0\n") {
		t.Errorf("a hidden key that is set isn't shown:\n%s", &out)
	}
}
