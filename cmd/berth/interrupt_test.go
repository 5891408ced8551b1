package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/model"
	"berth/test/support/fakecluster"
	"berth/test/support/testenv"
)

func startServer(t *testing.T) *fakecluster.Server {
	t.Helper()
	dir := testenv.SocketDir(t)
	server, err := fakecluster.Start(filepath.Join(dir, "s"), filepath.Join(dir, "r"), fakecluster.Config{Templates: templates()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	t.Setenv("BERTH_SOCKET", filepath.Join(dir, "s"))
	return server
}

// TestInterruptAtAPrompt checks that Ctrl-C ends a command that waits for an answer.
func TestInterruptAtAPrompt(t *testing.T) {
	server := startServer(t)
	runOnTerminal(t, "up", "-d", "demo", "-t", "demo")
	if err := server.ReportPhase(t.Context(), "demo", model.PhaseRunning, "ready", ""); err != nil {
		t.Fatal(err)
	}
	for prompt, args := range map[string][]string{
		"Delete it? [y/N] ": {"rm", "demo"},
		"Value for TOKEN: ": {"secret", "set", "TOKEN"},
	} {
		master, terminal := pseudoTerminal(t, 24, 80)
		code := make(chan int, 1)
		go func() { code <- run(args, terminal, terminal, terminal) }()
		for said, part := "", make([]byte, 1<<10); !strings.HasSuffix(said, prompt); {
			n, err := master.Read(part)
			if err != nil {
				t.Fatalf("berth %v says %q, %v", args, said, err)
			}
			said += string(part[:n])
		}
		if err := unix.Kill(os.Getpid(), unix.SIGINT); err != nil {
			t.Fatal(err)
		}
		if got := <-code; got != 1 {
			t.Errorf("after Ctrl-C, berth %v ends with %d", args, got)
		}
		if state, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS); err != nil || state.Lflag&unix.ECHO == 0 {
			t.Errorf("after berth %v, the terminal hides what is typed (%v)", args, err)
		}
		master.Close() // ends the read from the terminal
		terminal.Close()
	}
}
