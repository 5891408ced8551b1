package logwriter

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"berth/runtime/crilog"
)

// TestOutputLimiter checks the delays at the end of a burst and after a pause.
func TestOutputLimiter(t *testing.T) {
	l, now := newOutputLimiter(), time.Now()
	for _, step := range []struct {
		after time.Duration
		bytes int
		want  time.Duration
	}{
		{0, outputBurst, 0},
		{0, outputRate, time.Second},
		{time.Second, 0, 0},
		{0, outputRate / 2, time.Second / 2},
		{time.Hour, outputBurst, 0},
		{0, outputRate / 4, time.Second / 4},
	} {
		now = now.Add(step.after)
		if got, _ := l.delay(step.bytes, now); got != step.want {
			t.Errorf("%d bytes after %s: a delay of %s, want %s", step.bytes, step.after, got, step.want)
		}
	}
}

// TestEndlessOutput checks that a burst is written at once, that further output has the rate
// outputRate, that nothing is lost, and that the log explains the delay.
func TestEndlessOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "run.log")
		log := &CappedFile{Path: path, Limit: 2 * outputBurst}
		l := newOutputLimiter()
		write := func(size int) time.Duration {
			began := time.Now()
			l.copyOutput(log, crilog.Stdout, bytes.NewReader(make([]byte, size)))
			return time.Since(began)
		}
		if took := write(outputBurst); took != 0 {
			t.Errorf("a burst took %s", took)
		}
		if took := write(3 * outputRate); took != 3*time.Second {
			t.Errorf("three seconds of output took %s", took)
		}
		log.Close()
		content, err := os.ReadFile(path)
		if err != nil || bytes.Count(content, []byte{0}) != outputBurst+3*outputRate || bytes.Count(content, []byte(rateNote+"\n")) != 1 {
			t.Errorf("%d bytes, %d notes, %v", len(content), bytes.Count(content, []byte(rateNote)), err)
		}
	})
}

func TestRateNoteDoesntSplitALine(t *testing.T) {
	log := &CappedFile{Path: filepath.Join(t.TempDir(), "run.log"), Limit: outputBurst}
	log.record(crilog.Stdout, []byte("1\n2"))
	log.writeRateNote()
	log.record(crilog.Stdout, []byte("2\n3\n"))
	log.Close()
	if got, err := crilog.ReadFile(log.Path); err != nil || string(got) != "1\n22\n"+rateNote+"\n3\n" {
		t.Errorf("log is %q (%v)", got, err)
	}
}

// TestSmallWrites checks that a program that writes single bytes without end causes at most one read
// per readInterval, and that the first reads have no delay.
func TestSmallWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &CappedFile{Path: filepath.Join(t.TempDir(), "run.log"), Limit: outputBurst}
		defer log.Close()
		began := time.Now()
		newOutputLimiter().copyOutput(log, crilog.Stdout, iotest.OneByteReader(io.LimitReader(zeros{}, readBurst+200)))
		if took := time.Since(began); took != 200*readInterval {
			t.Errorf("%d reads took %s", readBurst+200, took)
		}
	})
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}
