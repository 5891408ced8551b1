package pid1

import (
	"strings"
	"testing"
)

func TestParseInit(t *testing.T) {
	for args, valid := range map[string]bool{
		"--stop-signal 0 -- sh": false, "--stop-signal 1 -- sh": true, "--stop-signal 64 -- sh": true, "--stop-signal 65 -- sh": false,
		"-- sh": true, "--": false, "sh -c": false,
	} {
		if _, ok := ParseArgs(strings.Fields(args)); ok != valid {
			t.Errorf("%s: valid: %t", args, ok)
		}
	}
}
