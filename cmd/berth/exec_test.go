package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/model"
	"berth/test/support/fakecluster"
	"berth/test/support/testenv"
)

// terminalUser types at the master side of a pseudo-terminal and reads the screen.
type terminalUser struct {
	t      *testing.T
	master *os.File
	screen chan string
	seen   string
}

// startTerminalUser returns a terminal of 80 columns and its user.
func startTerminalUser(t *testing.T) (*os.File, *terminalUser) {
	t.Helper()
	master, terminal := pseudoTerminal(t, 24, 80)
	p := &terminalUser{t: t, master: master, screen: make(chan string, 1000)}
	read := make(chan struct{})
	go func() {
		defer close(read)
		for buf := make([]byte, 4096); ; {
			n, err := p.master.Read(buf)
			if err != nil {
				return // EIO once the other side is closed
			}
			p.screen <- string(buf[:n])
		}
	}()
	t.Cleanup(func() {
		_, _ = io.WriteString(master, "\n") // ends a read of the terminal that would keep the terminal open
		terminal.Close()
		<-read
		p.master.Close()
	})
	return terminal, p
}

func (p *terminalUser) resize(rows, columns uint16) {
	p.t.Helper()
	if err := unix.IoctlSetWinsize(int(p.master.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: columns}); err != nil {
		p.t.Fatal(err)
	}
}

func (p *terminalUser) typeText(text string) {
	p.t.Helper()
	if _, err := io.WriteString(p.master, text); err != nil {
		p.t.Fatal(err)
	}
}

// waitForText waits until the screen shows text after the text of the previous call.
func (p *terminalUser) waitForText(text string) {
	p.t.Helper()
	deadline := time.After(scriptTime)
	for !strings.Contains(p.seen, text) {
		select {
		case more := <-p.screen:
			p.seen += more
		case <-deadline:
			p.t.Fatalf("no %q on the screen: %q", text, p.seen)
		}
	}
	_, p.seen, _ = strings.Cut(p.seen, text)
}

// TestShell runs a shell in an instance on a terminal: the shell gets the terminal's size, its
// changes and ^C, and berth restores the terminal's settings at the end.
func TestShell(t *testing.T) {
	dir := testenv.SocketDir(t)
	server, err := fakecluster.Start(filepath.Join(dir, "s"), filepath.Join(dir, "r"), fakecluster.Config{Templates: templates()})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	t.Setenv("BERTH_SOCKET", filepath.Join(dir, "s"))
	t.Setenv("TERM", "xterm")
	runOnTerminal(t, "up", "-d", "nb", "-t", "demo")
	if err := server.ReportPhase(context.Background(), "nb", model.PhaseRunning, "running", ""); err != nil {
		t.Fatal(err)
	}
	terminal, typist := startTerminalUser(t)
	before, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
	if err != nil {
		t.Fatal(err)
	}
	code := make(chan int, 1)
	go func() { code <- run([]string{"exec", "nb"}, terminal, terminal, terminal) }()
	typist.typeText("PS1=; stty size; echo $TERM\n")
	typist.waitForText("24 80\r\nxterm\r\n")
	// Poll the size, since the change arrives with a delay. A command must be running during the
	// change: before a prompt, readline restores the previous size.
	typist.typeText("echo wa''iting; while [ \"$(stty size)\" != '50 132' ]; do sleep 0.01; done; echo re''sized\n")
	typist.waitForText("waiting\r\n")
	typist.resize(50, 132)
	if err := syscall.Kill(os.Getpid(), syscall.SIGWINCH); err != nil {
		t.Fatal(err)
	}
	typist.waitForText("resized\r\n")
	// Wait for the command's output before ^C: an earlier ^C would reach the shell. Then wait for
	// the prompt: the shell may drop input that arrives before.
	typist.typeText("PS1='at the ''prompt'\nsh -c 'echo sl\"\"eeps; exec sleep 1000'\n")
	typist.waitForText("sleeps\r\n")
	typist.typeText("\x03")
	typist.waitForText("at the prompt")
	typist.typeText("echo go''es on; exit 6\n")
	typist.waitForText("goes on\r\n")
	if got := <-code; got != 6 {
		t.Errorf("exit code %d", got)
	}
	after, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
	if err != nil || *after != *before {
		t.Errorf("the terminal was %+v and is %+v, %v", before, after, err)
	}
	typist.typeText("\n") // ends the pending read of standard input
}
