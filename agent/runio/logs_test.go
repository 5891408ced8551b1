package runio

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"berth/model"
	"berth/runtime/crilog"
	"berth/runtime/logwriter"
)

// endedRuns has one exited run, whose container is deleted at some time.
type endedRuns struct {
	Runs
	deletedAt time.Time
}

func (r endedRuns) WaitUntilSynced(context.Context) error { return nil }
func (r endedRuns) HasEnded(string) bool                  { return true }
func (r endedRuns) HasLogWriter(string) bool              { return time.Now().Before(r.deletedAt) }
func (r endedRuns) IsManaged(string) bool                 { return true }

// A followed log has the last line, however slow the log writer is, and ends as soon as the container is deleted.
func TestLogsAfterTheEnd(t *testing.T) {
	for _, c := range []struct{ written, deleted, maxWait time.Duration }{
		{30 * time.Millisecond, 30*time.Millisecond + 1, 40 * time.Millisecond},
		{5 * time.Second, 5*time.Second + 1, 5*time.Second + PollInterval + 1},
		{time.Second, time.Hour, 2*time.Second + logwriter.DrainTime}, // the runtime hangs
	} {
		synctest.Test(t, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "run.log")
			write := func(text string) {
				file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
				if err != nil {
					t.Fatal(err)
				}
				defer file.Close()
				if _, err := file.Write(crilog.Append(nil, time.Now(), crilog.Stdout, []byte(text))); err != nil {
					t.Fatal(err)
				}
			}
			write("first\n")
			began, want := time.Now(), "first\nlate\n"
			s := New(Config{Runs: endedRuns{deletedAt: began.Add(c.deleted)}, LogPath: func(string) string { return path }})
			time.AfterFunc(c.written, func() { write("late\n") })
			var got bytes.Buffer
			if err := s.Logs(t.Context(), "run-1", model.LogSpec{Tail: -1, Follow: true}, &got); err != nil || got.String() != want {
				t.Errorf("written %s after the end: %q, want %q (%v)", c.written, got.String(), want, err)
			}
			if waited := time.Since(began); waited > c.maxWait {
				t.Errorf("deleted after %s: log ended after %s", c.deleted, waited)
			}
		})
	}
}

func TestCopyNew(t *testing.T) {
	path := filepath.Join(t.TempDir(), "run.log")
	var got bytes.Buffer
	r := &logReader{path: path, out: lineWriter{w: &got}}
	defer r.close()
	ab := string(crilog.Append(nil, time.Now(), crilog.Stdout, []byte("ab")))
	for _, step := range []struct{ content, want string }{{ab, "ab"}, {ab, ""}, {ab + ab[:len(ab)-2], ""}, {ab + ab, "ab"}, {ab, "ab"}} {
		got.Reset()
		if err := os.WriteFile(path, []byte(step.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := r.copyNew(); err != nil || got.String() != step.want {
			t.Errorf("file %q: read %q, want %q (%v)", step.content, got.String(), step.want, err)
		}
	}
}

// A line has the same number in each part of the log, also after a rotation.
func TestLineNumbers(t *testing.T) {
	path, start := filepath.Join(t.TempDir(), "run.log"), time.Unix(1e9, 0)
	at := func(second time.Duration, text string) []byte {
		return crilog.Append(nil, start.Add(second*time.Second), crilog.Stdout, []byte(text))
	}
	for name, records := range map[string][][]byte{path + logwriter.RotatedSuffix: {at(1, "a"), at(1, "a\n"), at(2, "b\n")}, path: {at(3, "c\n"), at(4, "d\n")}} {
		if err := os.WriteFile(name, bytes.Join(records, nil), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := New(Config{Runs: endedRuns{}, LogPath: func(string) string { return path }})
	for want, spec := range map[string]model.LogSpec{
		"1 aa\n2 b\n3 c\n4 d\n": {Tail: -1}, "2 b\n3 c\n4 d\n": {Tail: 3}, "4 d\n": {Tail: 1}, "3 c\n4 d\n": {Tail: -1, Since: start.Add(3 * time.Second)},
	} {
		var got bytes.Buffer
		spec.LineNumbers = true
		if err := s.Logs(t.Context(), "run-1", spec, &got); err != nil || got.String() != want {
			t.Errorf("%+v: %q, want %q (%v)", spec, got.String(), want, err)
		}
	}
}
