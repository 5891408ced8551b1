package runio

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/model"
	"berth/runtime/logwriter"
)

const smallLog = 64 << 10

// newLog returns the writer of a small log, and a function that reads the log as a user would.
func newLog(t *testing.T) (log *logwriter.CappedFile, read func(model.LogSpec) string) {
	log = &logwriter.CappedFile{Path: filepath.Join(t.TempDir(), "run.log"), Limit: smallLog}
	t.Cleanup(log.Close)
	s := New(Config{Runs: endedRuns{}, LogPath: func(string) string { return log.Path }})
	return log, func(spec model.LogSpec) string {
		var got bytes.Buffer
		if err := s.Logs(t.Context(), "run-1", spec, &got); err != nil {
			t.Error(err)
		}
		return got.String()
	}
}

func printLines(w io.Writer, from, to int) {
	for i := from; i < to; i++ {
		fmt.Fprintf(w, "line %d\n", i)
	}
}

var gapNote = regexp.MustCompile(`berth: warning: log size limit reached; dropped (\d+) lines \((\d+) bytes\) here.*\n`)

// checkAccountedFor checks that text has the lines of printLines in order from the first, except for those that a note
// in their place counts. It returns how many lines that makes.
func checkAccountedFor(t *testing.T, text string) (next int) {
	t.Helper()
	for line := range strings.Lines(text) {
		if note := gapNote.FindStringSubmatch(line); note != nil {
			var lines int
			fmt.Sscan(note[1], &lines)
			var dropped bytes.Buffer
			printLines(&dropped, next, next+lines)
			if note[2] != fmt.Sprint(dropped.Len()) {
				t.Errorf("%q, want %d bytes", line, dropped.Len())
			}
			next += lines
			continue
		}
		if line != fmt.Sprintf("line %d\n", next) {
			t.Errorf("got %q, want line %d", line, next)
			break
		}
		next++
	}
	return next
}

func TestLongLogKeepsBothEnds(t *testing.T) {
	log, read := newLog(t)
	printLines(log, 0, 5000)
	middle := time.Now()
	// A container that restarts on its node gets a new writer.
	log.Close()
	log = &logwriter.CappedFile{Path: log.Path, Limit: log.Limit}
	defer log.Close()
	printLines(log, 5000, 20_000)

	all := read(model.LogSpec{Tail: -1})
	if n := checkAccountedFor(t, all); n != 20_000 || !strings.Contains(all, "\nline 300\n") || len(gapNote.FindAllString(all, -1)) != 1 {
		t.Fatalf("the log accounts for %d lines, and has the notes %q", n, gapNote.FindAllString(all, -1))
	}
	for _, name := range []string{log.Path, log.Path + ".1"} {
		if info, err := os.Stat(name); err != nil || info.Size() > smallLog {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}

	fromNote := all[gapNote.FindStringIndex(all)[0]:]
	if got := read(model.LogSpec{Tail: strings.Count(fromNote, "\n")}); got != fromNote {
		t.Errorf("--tail up to the gap begins with %.80q", got)
	}
	if got := read(model.LogSpec{Tail: -1, Since: middle}); got != fromNote {
		t.Errorf("--since a time in the gap begins with %.80q", got)
	}
}

func TestLogThatFitsIsUnchanged(t *testing.T) {
	log, read := newLog(t)
	var want bytes.Buffer
	for i := 0; want.Len() < smallLog*5/4; i++ {
		fmt.Fprintf(io.MultiWriter(log, &want), "\x1b[32m%d\x1b[0m \x00\xff%s\r\n", i, strings.Repeat(".", 200))
	}
	if got := read(model.LogSpec{Tail: -1}); got != want.String() {
		t.Errorf("got %d bytes, want %d", len(got), want.Len())
	}
}

func TestOneEndlessLineKeepsBothEnds(t *testing.T) {
	log, read := newLog(t)
	log.Limit = 4 * smallLog
	fmt.Fprint(log, "first")
	for range 2000 {
		fmt.Fprint(log, strings.Repeat(".", 1000))
	}
	fmt.Fprint(log, "last")

	got := regexp.MustCompile(`\.{1000}`).ReplaceAllString(read(model.LogSpec{Tail: -1}), "")
	if gapNote.ReplaceAllString(got, "NOTE\n") != "first\nNOTE\nlast" {
		t.Errorf("without the dots, the log is %q", got)
	}
}

func TestFollowerOfALongLog(t *testing.T) {
	// One file has about 1,250 lines.
	for name, test := range map[string]struct {
		linesPerRead int
		missesLines  bool
	}{"keeps up": {500, false}, "misses a file": {2000, false}, "misses many files": {10_000, true}} {
		t.Run(name, func(t *testing.T) {
			log, _ := newLog(t)
			var got bytes.Buffer
			follower := &logReader{path: log.Path, out: lineWriter{w: &got}}
			defer follower.close()
			if err := follower.copyTail(-1); err != nil {
				t.Fatal(err)
			}
			for n := 0; n < 20_000; n += test.linesPerRead {
				printLines(log, n, n+test.linesPerRead)
				if _, err := follower.copyNew(); err != nil {
					t.Fatal(err)
				}
			}

			next, afterNote := 0, false
			for line := range strings.Lines(got.String()) {
				var n int
				if _, err := fmt.Sscanf(line, "line %d\n", &n); err != nil {
					afterNote = gapNote.MatchString(line)
					continue
				}
				if n < next || n > next && !afterNote {
					t.Fatalf("got line %d without a note, want line %d", n, next)
				}
				next, afterNote = n+1, false
			}
			if next != 20_000 || test.missesLines && !gapNote.MatchString(got.String()) {
				t.Errorf("followed up to line %d", next)
			}
			if test.linesPerRead < 1000 && strings.Contains(got.String(), "berth:") {
				t.Error("a follower that has missed nothing got a note")
			}
		})
	}
}

func TestReadDuringRotations(t *testing.T) {
	log, read := newLog(t)
	printLines(log, 0, 1)
	done := make(chan struct{})
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		defer close(done)
		printLines(log, 1, 30_000)
	})
	for !t.Failed() {
		checkAccountedFor(t, read(model.LogSpec{Tail: -1}))
		select {
		case <-done:
			return
		default:
		}
	}
}

func TestLogThatCantBeRotated(t *testing.T) {
	log, read := newLog(t)
	printLines(log, 0, 2000)
	if err := os.Mkdir(log.Path+".draft", 0o700); err != nil { // fails like a full disk
		t.Fatal(err)
	}
	printLines(log, 2000, 3000)

	got := read(model.LogSpec{Tail: -1})
	if !strings.HasPrefix(got, "line 0\n") || !strings.Contains(got, "\nberth: warning: dropped the previous") || !strings.HasSuffix(got, "line 2999\n") {
		t.Errorf("the log lacks its beginning, the note or its end: %.40q … %q", got, got[len(got)-40:])
	}
}

// bars has what libraries write for step i of a bar, and to end it. The formats were recorded from tqdm 4.70, Keras 2.12
// and 3.16, and rich 15.
var bars = map[string]struct{ first, next, end string }{
	"tqdm":              {next: "\r %[1]d%%|███████     | %[1]d/400 [00:00<00:00, 19.76it/s]", end: "\n"},
	"tqdm with names":   {next: "\rreading %[2]s: %[1]d/400", end: "\n"},
	"nested tqdm":       {first: "\repoch: 50%|███   | 1/2", next: "\n\n\rbatch: |█▎  | %[1]d/400 [00:00<00:00]\x1b[A\x1b[A", end: "\n\n\n"},
	"two tqdm bars":     {next: "\rtotal: %[1]d\n\rshard: %[1]d/400\x1b[A", end: "\n\n"},
	"Keras 2":           {next: strings.Repeat("\b", 39) + "\r%[1]d/400 [====>...] - ETA: 0s - loss: 0.7500", end: "\n"},
	"Keras 3":           {next: strings.Repeat("\b", 70) + "\r\x1b[1m%[1]d/400\x1b[0m \x1b[32m━━\x1b[0m\x1b[37m━━━\x1b[0m 6us/step", end: "\n"},
	"rich":              {first: "\x1b[?25la 0\nb 0", next: "\r\x1b[2K\x1b[1A\x1b[2Ka ━━━━ %[1]d\nb ━━╸ %[1]d/400", end: "\n\x1b[?25h"},
	"return at the end": {next: "step %[1]d/400\r", end: "\n"},
	"only backspaces":   {first: "copying        ", next: "\b\b\b\b\b\b\b%3[1]d/400", end: "\n"},
	"first column":      {next: "\x1b[2K\x1b[1G⠋ %[1]d/400", end: "\n"},
}

func TestRedrawsDontPushOutOtherLines(t *testing.T) {
	const epochs = 30
	for name, bar := range bars {
		// A read from the pipe can end anywhere, even within an escape sequence.
		for _, chunkSize := range []int{61, 4096} {
			t.Run(fmt.Sprint(name, " in chunks of ", chunkSize), func(t *testing.T) {
				var output []byte
				for epoch := range epochs {
					output = fmt.Appendf(output, "epoch %d starts\n\n%s", epoch, bar.first)
					for i := 1; i <= 400; i++ {
						output = fmt.Appendf(output, bar.next, i, strings.Repeat("x", i%5))
					}
					output = fmt.Appendf(output, "%sepoch %d has ended\n", bar.end, epoch)
				}
				log, read := newLog(t)
				for chunk := range slices.Chunk(output, chunkSize) {
					log.Write(chunk)
				}

				got := read(model.LogSpec{Tail: -1})
				if gapNote.MatchString(got) || !strings.Contains(got, "progress bar redraws") {
					t.Errorf("want notes about redraws, and no gap: %q", gapNote.FindString(got))
				}
				// A rotation may put its note into any line that isn't complete yet.
				got = regexp.MustCompile(`berth: removed .*\n`).ReplaceAllString(got, "")
				for epoch := range epochs {
					pattern := fmt.Sprintf(`(?s)epoch %[1]d starts\n\n(.*)epoch %[1]d has ended\n`, epoch)
					found := regexp.MustCompile(pattern).FindStringSubmatch(got)
					if found == nil || !strings.Contains(found[1], "400/400") {
						t.Fatalf("epoch %d lacks its lines or the final state of its bar: %.300q", epoch, found)
					}
				}
			})
		}
	}
}
