package account

import "testing"

func TestUsableShells(t *testing.T) {
	for shell, want := range map[string]bool{"/bin/sh": true, "": false, "/no/such/shell": false, "/bin/false": false} {
		if isUsableShell(shell) != want {
			t.Errorf("%q: want %t", shell, want)
		}
	}
}
