package results

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"berth/model/jobmetrics"
	"berth/runtime/metricsfile"
	"berth/test/support/tier"
)

// newStore returns a store, the results directory of a volume, and a function that returns the summary of run "r" on it.
func newStore(t *testing.T) (s *Store, dir string, get func() jobmetrics.Summary) {
	v := newVolume(t)
	return v.store, filepath.Join(v.dir, "results"), v.summary
}

// TestHostileFiles checks that a job can't read files of the host through its metrics, or block the agent.
func TestHostileFiles(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	secret := filepath.Join(t.TempDir(), "secret.json")
	if err := os.WriteFile(secret, []byte(`{"password": "okapi"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		problem string
		create  func(path string) error
	}{
		{"is a symlink", func(path string) error { return os.Symlink(secret, path) }},
		{"is a symlink", func(path string) error { return os.Symlink(strings.Repeat("../", 20)+secret, path) }},
		{"is a symlink", func(path string) error { return os.Symlink("metrics.json", path) }},
		{"isn't a regular file", func(path string) error { return unix.Mkfifo(path, 0o600) }},
		{"isn't a regular file", func(path string) error { return os.Mkdir(path, 0o700) }},
		{"larger than 16 MiB", func(path string) error { return errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 1<<36)) }},
	} {
		s, dir, get := newStore(t)
		if err := test.create(filepath.Join(dir, "metrics.json")); err != nil {
			t.Fatal(err)
		}
		live := get()
		if err := s.Save("r", filepath.Dir(dir)); err != nil {
			t.Fatal(err)
		}
		for _, got := range []jobmetrics.Summary{live, get()} {
			if len(got.Metrics) > 0 || !strings.Contains(got.Problem, test.problem) || strings.Contains(got.Problem, dir) {
				t.Errorf("got %+v, want the problem %q", got, test.problem)
			}
		}
	}
}

func TestLifeOfMetrics(t *testing.T) {
	s, dir, get := newStore(t)
	want := func(when, loss string, points int) {
		t.Helper()
		got := get()
		if got.Format("loss", -1) != loss || got.Problem != "" || points > 0 && len(got.Metrics[0].Curve.Steps) != points {
			t.Errorf("%s: %+v, want the loss %s and %d points", when, got, loss, points)
		}
	}
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want("without a file", "", 0)
	write("metrics.json", `{"loss": 3}`)
	want("after the first object", "3", 0)
	write("metrics.json", `{"lo`)
	want("while the file is replaced", "3", 0)
	write("log", "{\"loss\": 3}\n{\"loss\": 2}\n")
	if err := os.Symlink("log", filepath.Join(dir, "metrics.jsonl")); err != nil {
		t.Fatal(err)
	}
	want("with lines", "2", 2)
	write("metrics.json", `{"loss": 1.5}`)
	want("with both files", "1.5", 2)
	for i := range jobmetrics.MaxFiles {
		write(fmt.Sprint("checkpoint-", i), "")
	}
	if err := errors.Join(s.Save("r", filepath.Dir(dir)), os.RemoveAll(dir)); err != nil {
		t.Fatal(err)
	}
	want("after the end", "1.5", 2)
	if got := get(); len(got.Files) != jobmetrics.MaxFiles || got.FileCount != jobmetrics.MaxFiles+3 || len(s.live) > 0 {
		t.Errorf("%d of %d files are listed, and %d runs are in memory", len(got.Files), got.FileCount, len(s.live))
	}
}

func TestLargeFilesDontDelayOtherJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, large, _ := newStore(t)
		path := filepath.Join(large, "metrics.json")
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, metricsfile.ChunkBytes+1)); err != nil {
			t.Fatal(err)
		}
		s.largeSavers <- struct{}{} // another large file is being read
		go func() { _ = s.Save("large", filepath.Dir(large)) }()
		synctest.Wait()
		if err := s.Save("small", t.TempDir()); err != nil || s.IsSaved("large") {
			t.Errorf("%v; the large file has waited: %t", err, !s.IsSaved("large"))
		}
		<-s.largeSavers
		synctest.Wait()
		if !s.IsSaved("large") {
			t.Error("the large file wasn't saved")
		}
	})
}
