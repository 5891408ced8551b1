package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/cmd/berth/output"
	"berth/model"
	"berth/model/oci"
	"berth/test/support/fakecluster"
	"berth/test/support/testenv"
)

// pseudoTerminal opens a pseudo-terminal and returns both sides.
func pseudoTerminal(t *testing.T, rows, columns uint16) (master, terminal *os.File) {
	t.Helper()
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		err = unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: columns})
	}
	if err != nil {
		t.Fatal(err)
	}
	terminal, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	return os.NewFile(uintptr(fd), "/dev/ptmx"), terminal
}

// openTerminal returns a pseudo-terminal of 40 columns, and a function that closes the terminal and
// returns everything written to it.
func openTerminal(t *testing.T) (*os.File, func() string) {
	t.Helper()
	master, terminal := pseudoTerminal(t, 24, 40)
	var written bytes.Buffer
	read := make(chan struct{})
	go func() {
		defer close(read)
		_, _ = io.Copy(&written, master) // ends with EIO once the other side is closed
	}()
	return terminal, func() string {
		terminal.Close()
		<-read
		master.Close()
		return strings.ReplaceAll(written.String(), "\r\n", "\n")
	}
}

// runOnTerminal runs a command line with its output on a terminal.
func runOnTerminal(t *testing.T, args ...string) string {
	t.Helper()
	t.Setenv("TERM", "xterm")
	terminal, end := openTerminal(t)
	code := run(args, os.Stdin, terminal, terminal)
	text := end()
	if code != 0 {
		t.Fatalf("berth %v ended with %d:\n%s", args, code, text)
	}
	return text
}

func TestOnATerminal(t *testing.T) {
	dir := testenv.SocketDir(t)
	server, err := fakecluster.Start(filepath.Join(dir, "s"), filepath.Join(dir, "r"), fakecluster.Config{Templates: templates()})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	t.Setenv("BERTH_SOCKET", filepath.Join(dir, "s"))
	archive := filepath.Join(dir, "archive.tar")
	if err := os.WriteFile(archive, make([]byte, 3<<20), 0o600); err != nil {
		t.Fatal(err)
	}

	if got := runOnTerminal(t, "image", "import", archive); !strings.Contains(got, "\r\x1b[Ksent 3 MiB of 3 MiB (100%)\r\x1b[Kimage ") {
		t.Errorf("an import shows\n%q", got)
	}
	runOnTerminal(t, "up", "-d", "demo", "-t", "demo")
	if err := server.ReportPhase(context.Background(), "demo", model.PhaseRunning, "ready", strings.Repeat("it is ready ", 9)); err != nil {
		t.Fatal(err)
	}
	if got := runOnTerminal(t, "wait", "demo", "--for", "running"); !strings.HasPrefix(got, "demo is running: it is ready it") || strings.Count(got, "is running") != 1 {
		t.Errorf("a wait shows\n%q", got)
	}
	if got := runOnTerminal(t, "ps", "-a"); !strings.Contains(got, "demo  root   \x1b[32mRUNNING\x1b[0m  ") {
		t.Errorf("a list shows\n%q", got)
	}
	if got := runOnTerminal(t, "key", "create", "--user", "root",
		"--all"); !strings.HasPrefix(got, "To log in as root on this node:\n  BERTH_TOKEN=berth_") ||
		!strings.HasSuffix(got, " berth login\n") {
		t.Errorf("a new API key shows\n%q", got)
	}
	if got := runOnTerminal(t, "admin", "cluster", "token", "create"); !regexp.MustCompile(`(?m)^\nberthd join \S+:7181 <<END\n\S+\nEND\n\n`).MatchString(got) {
		t.Errorf("a new join token shows\n%q", got)
	}
	t.Setenv("NO_COLOR", "1")
	if got := runOnTerminal(t, "ps", "-a"); strings.Contains(got, "\x1b") {
		t.Errorf("with NO_COLOR a list shows\n%q", got)
	}
}

func TestPullsOnATerminal(t *testing.T) {
	dir := testenv.SocketDir(t)
	server, err := fakecluster.Start(filepath.Join(dir, "s"), filepath.Join(dir, "r"), fakecluster.Config{Templates: templates()})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	t.Setenv("BERTH_SOCKET", filepath.Join(dir, "s"))
	if got := runOnTerminal(t, "image", "pull", "registry.test/a"); !strings.Contains(got,
		"\r\x1b[K[##########----------] 50% registry.te…\r\x1b[Kimage registry.test/a pulled") {
		t.Errorf("a pull shows\n%q", got)
	}
	runOnTerminal(t, "up", "-d", "nb", "-t", "demo")
	if err := server.ReportPhase(context.Background(), "nb", model.PhasePulling, "pulling_image", ""); err != nil {
		t.Fatal(err)
	}
	if err := server.SetPullProgress(context.Background(), "nb", oci.PullProgress{Reference: "demo", DoneBytes: 43, TotalBytes: 100, Layers: 1}); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TERM", "xterm")
	terminal, end := openTerminal(t)
	code := make(chan int, 1)
	go func() { code <- run([]string{"wait", "nb"}, os.Stdin, terminal, terminal) }()
	ctx, cancel := context.WithTimeout(context.Background(), scriptTime)
	defer cancel()
	if err := server.AwaitWaiter(ctx, "nb"); err != nil {
		t.Fatal(err)
	}
	if err := server.ReportPhase(ctx, "nb", model.PhaseRunning, "ready", "it is ready"); err != nil {
		t.Fatal(err)
	}
	if got := <-code; got != 0 {
		t.Errorf("exit code %d", got)
	}
	if got := end(); !strings.HasPrefix(got, "\r\x1b[Knb: [########------------] 43% of demo…\r\x1b[Knb is running") {
		t.Errorf("a wait shows\n%q", got)
	}
}

// TestTopOnATerminal checks that berth top shows the GPUs on a terminal until Ctrl-C, or once.
func TestTopOnATerminal(t *testing.T) {
	dir := testenv.SocketDir(t)
	server, err := fakecluster.Start(filepath.Join(dir, "s"), filepath.Join(dir, "r"), fakecluster.Config{Templates: templates()})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	t.Setenv("BERTH_SOCKET", filepath.Join(dir, "s"))
	if got := runOnTerminal(t, "top", "--once"); strings.Contains(got, "\x1b[?7l") || !strings.HasPrefix(got, "NODE") {
		t.Errorf("berth top --once shows\n%q", got)
	}
	master, terminal := pseudoTerminal(t, 24, 80)
	defer master.Close()
	code := make(chan int, 1)
	go func() { code <- run([]string{"top"}, os.Stdin, terminal, terminal) }()
	first := make([]byte, 1<<10)
	if n, err := master.Read(first); err != nil || !strings.HasPrefix(string(first[:n]), "\r\x1b[J\x1b[?7lNODE") {
		t.Errorf("berth top shows\n%q, %v", first[:n], err)
	}
	if err := unix.Kill(os.Getpid(), unix.SIGINT); err != nil {
		t.Fatal(err)
	}
	if got := <-code; got != 0 {
		t.Errorf("after Ctrl-C, berth top ends with %d", got)
	}
	terminal.Close()
}

// TestScreen checks that a list replaces the previous list, and that rows that don't fit are counted.
func TestScreen(t *testing.T) {
	t.Setenv("TERM", "xterm")
	terminal, end := openTerminal(t)
	screen := output.NewScreen(&output.Printer{Stdout: terminal, Format: "table"})
	view := output.View[int]{Columns: []output.Column[int]{{Title: "N", Cell: func(n *int) string { return fmt.Sprint(*n) }}}}
	output.ShowList(screen, view, []int{1, 2})
	output.ShowList(screen, view, make([]int, 22)) // with the header, as many lines as the terminal shows
	output.ShowList(screen, view, make([]int, 23))
	const start, wrap = "\r\x1b[J\x1b[?7lN\n", "\x1b[?7h\n"
	want := start + "1\n2" + wrap +
		"\x1b[3A" + start + strings.Repeat("0\n", 21) + "0" + wrap +
		"\x1b[23A" + start + strings.Repeat("0\n", 21) + "2 more (enlarge the window or use --once)" + wrap
	if got := end(); got != want {
		t.Errorf("the terminal got\n%q, want\n%q", got, want)
	}
	if screen := output.NewScreen(&output.Printer{Stdout: &bytes.Buffer{}, Format: "table"}); screen != nil {
		t.Error("a file is a screen")
	}
}
