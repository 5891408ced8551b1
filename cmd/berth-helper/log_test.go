package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/runtime/crilog"
	"berth/runtime/logwriter"
	"berth/test/support/need"
	"berth/test/support/tier"
)

// logger is a running "berth-helper log" with the same file descriptors as from containerd's shim.
type logger struct {
	cmd            *exec.Cmd
	stdout, stderr *os.File // the ends of the pipes to which the container writes
}

func startLogger(t *testing.T, target string) logger {
	t.Helper()
	l := logger{cmd: helper(t, "log", target)}
	var inherited []*os.File
	pipe := func() (read, write *os.File) {
		read, write, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		return read, write
	}
	read, write := pipe()
	inherited, l.stdout = append(inherited, read), write
	read, write = pipe()
	inherited, l.stderr = append(inherited, read), write
	ready, readyEnd := pipe()
	defer ready.Close()
	inherited = append(inherited, readyEnd)
	l.cmd.ExtraFiles = inherited
	if err := l.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for _, file := range inherited {
		file.Close()
	}
	if _, err := ready.Read(make([]byte, 1)); err != io.EOF {
		t.Fatalf("the logger's readiness: %v, want the end of the pipe", err)
	}
	return l
}

func (l logger) end(t *testing.T) {
	t.Helper()
	l.stdout.Close()
	l.stderr.Close()
	if err := l.cmd.Wait(); err != nil {
		t.Errorf("the logger ended with %v", err)
	}
}

func TestLogKeepsBothStreams(t *testing.T) {
	file := filepath.Join(t.TempDir(), "log")
	for range 2 { // the second logger appends
		l := startLogger(t, "1000000:"+file)
		fmt.Fprintln(l.stdout, "out")
		fmt.Fprintln(l.stderr, "err")
		l.end(t)
	}
	content, err := os.ReadFile(file)
	if err != nil || strings.Count(string(content), "out\n") != 2 || strings.Count(string(content), "err\n") != 2 {
		t.Errorf("the log has %q, %v", content, err)
	}
}

// The shim keeps the pipes open after the container has exited.
func TestFinishedLogIsComplete(t *testing.T) {
	dir := t.TempDir()
	l, neighbor := startLogger(t, "1000000:"+dir+"/log"), startLogger(t, "1000000:"+dir+"/other")
	want := strings.Repeat("a line\n", 8000) + "no newline" // fits into the pipe
	if err := l.cmd.Process.Signal(unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(l.stdout, want)
	time.AfterFunc(20*time.Millisecond, func() { _ = l.cmd.Process.Signal(unix.SIGCONT) })
	if !logwriter.Finish(t.Context(), dir+"/log") {
		t.Error("the writer didn't finish")
	}
	if got, err := crilog.ReadFile(dir + "/log"); string(got) != want {
		t.Errorf("the log has %d of %d bytes (%v)", len(got), len(want), err)
	}
	l.end(t)
	fmt.Fprintln(neighbor.stdout, "still running")
	neighbor.end(t)
	if got, err := crilog.ReadFile(dir + "/other"); string(got) != "still running\n" {
		t.Errorf("another log has %q (%v)", got, err)
	}
}

func TestKilledLogWriterIsNoted(t *testing.T) {
	for _, killed := range []bool{false, true} {
		file := filepath.Join(t.TempDir(), "log")
		if l := startLogger(t, "1000000:"+file); killed {
			_, _ = l.cmd.Process.Kill(), l.cmd.Wait()
		} else {
			l.end(t)
		}
		logwriter.NoteKilledWriter(file)
		logwriter.NoteKilledWriter(file)
		if got, _ := crilog.ReadFile(file); (bytes.Count(got, []byte("output is missing")) == 1) != killed {
			t.Errorf("killed: %v; log: %q", killed, got)
		}
	}
}

func TestLogIsCapped(t *testing.T) {
	const limit = 100_000
	file := filepath.Join(t.TempDir(), "log")
	l := startLogger(t, fmt.Sprintf("%d:%s", limit, file))
	for i := range 50_000 {
		fmt.Fprintf(l.stdout, "line %d\n", i)
	}
	l.end(t)
	for _, name := range []string{file, file + ".1"} {
		if info, err := os.Stat(name); err != nil || info.Size() > limit || name != file && info.Size() < limit/2 {
			t.Errorf("%s: %+v, %v; want at most %d bytes", name, info, err, limit)
		}
	}
	newest, err := crilog.ReadFile(file)
	if err != nil || !bytes.HasSuffix(newest, []byte("line 49999\n")) {
		t.Errorf("the log lacks the last line, %v", err)
	}
	older, err := crilog.ReadFile(file + ".1")
	if !bytes.HasPrefix(older, []byte("line 0\nline 1\n")) || bytes.Count(older, []byte("berth: warning: log size limit reached")) != 1 {
		t.Errorf("the rotated file lacks the first lines or the note about the gap: %.40q", older)
	}
	var last, first int
	_, lastErr := fmt.Sscanf(string(older[max(0, bytes.LastIndex(older, []byte("line"))):]), "line %d", &last)
	_, firstErr := fmt.Sscanf(string(newest), "line %d", &first)
	if errors.Join(err, lastErr, firstErr) != nil || first != last+1 {
		t.Errorf("the log begins with line %d, and the rotated file ends with line %d", first, last)
	}
	if names := glob(t, file+"*"); len(names) != 2 {
		t.Errorf("the files are %v, want the log and one rotated file", names)
	}
}

// TestLogNeverStalls checks that the container can write its output although the log file can't be
// written.
func TestLogNeverStalls(t *testing.T) {
	l := startLogger(t, "1000:/no/such/directory/log")
	if n, err := l.stdout.Write(make([]byte, 1<<20)); err != nil {
		t.Errorf("wrote %d bytes, then %v", n, err)
	}
	l.end(t)
}

// TestLogOutlivesTerm checks that SIGTERM doesn't end the logger before the end of the output.
func TestLogOutlivesTerm(t *testing.T) {
	file := filepath.Join(t.TempDir(), "log")
	l := startLogger(t, "1000000:"+file)
	if err := l.cmd.Process.Signal(unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	fmt.Fprintln(l.stderr, "last words")
	l.end(t)
	if content, err := crilog.ReadFile(file); err != nil || string(content) != "last words\n" {
		t.Errorf("the log has %q, %v", content, err)
	}
}

// TestLogOnFullDisk checks that the container can write its output although the disk is full, and
// that the log has a note about the missing output.
func TestLogOnFullDisk(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=512k"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	ballast, file := filepath.Join(dir, "ballast"), filepath.Join(dir, "log")
	if err := os.WriteFile(ballast, make([]byte, 448<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	l := startLogger(t, "1000000:"+file)
	line := strings.Repeat("x", 99) + "\n"
	for range 2000 { // several times the limit and the size of the pipe
		if _, err := io.WriteString(l.stdout, line); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	deadline := time.Now().Add(time.Minute)
	var content []byte
	for !bytes.Contains(content, []byte("space again\n")) {
		if time.Now().After(deadline) {
			t.Fatalf("the log ends in %q", content[max(0, len(content)-200):])
		}
		fmt.Fprintln(l.stdout, "space again")
		time.Sleep(time.Millisecond)
		content, _ = crilog.ReadFile(file)
	}
	l.end(t)
	before, rest, found := bytes.Cut(content, []byte("berth: "))
	var missing int
	if n, _ := fmt.Sscanf(string(rest), "dropped %d bytes of output: ", &missing); !found || n != 1 ||
		!bytes.Contains(rest, []byte("no space left on device\n")) || bytes.Count(content, []byte("berth: ")) != 1 {
		t.Fatalf("after %d bytes the log has %.200q", len(before), rest)
	}
	kept := len(bytes.ReplaceAll(before, []byte("x\n\n"), []byte("x\n")))
	_, rest, _ = bytes.Cut(rest, []byte("\n")) // the next file may start in the middle of a line
	kept += len(bytes.ReplaceAll(rest, []byte("space again\n"), nil))
	if diff := missing + kept - 2000*len(line); diff < -1 || diff > 20*len("space again\n") {
		t.Errorf("the log reports %d missing bytes and has %d bytes, but %d were written", missing, kept, 2000*len(line))
	}
}
