package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/fakecluster"
	"berth/test/support/need"
	"berth/test/support/testenv"
	"berth/test/support/tier"
)

// TestDoctorOnATerminal: statuses are coloured on a terminal, but not with NO_COLOR.
func TestDoctorOnATerminal(t *testing.T) {
	tier.Gate(t)
	need.Containers(t)
	dir := testenv.SocketDir(t)
	socket := filepath.Join(dir, "s")
	server, err := fakecluster.Start(socket, filepath.Join(dir, "r"), fakecluster.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	if err := os.Chmod(socket, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("BERTH_SOCKET", socket)
	t.Setenv("BERTH_ADDR", "http://host2:7180") // isn't asked
	args := []string{"admin", "doctor", "--data-dir", dir, "--subnet", "198.51.100.0/24"}
	if got := runOnTerminal(t, args...); !strings.Contains(got, "\x1b[32mok\x1b[0m  ") {
		t.Errorf("it shows\n%q", got)
	}
	t.Setenv("NO_COLOR", "1")
	if got := runOnTerminal(t, args...); strings.Contains(got, "\x1b") {
		t.Errorf("with NO_COLOR it shows\n%q", got)
	}
}
