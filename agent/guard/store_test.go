package guard

import (
	"strings"
	"testing"
	"time"
)

func TestLengthOfARun(t *testing.T) {
	b := newTestTable(t, t.TempDir(), time.Now())
	defer b.end()
	for n, valid := range map[int]bool{maxRun: true, maxRun + 1: false} {
		if err := b.remove(strings.Repeat("r", n)); (err == nil) != valid {
			t.Errorf("a run of %d characters: %.200v", n, err)
		}
	}
}

func TestFileOfAnotherRun(t *testing.T) {
	s := store{dir: t.TempDir()}
	if err := s.write(&Entry{Deadline: later("a")}); err != nil {
		t.Fatal(err)
	}
	for run, valid := range map[string]bool{"a": true, "b": false} {
		if _, err := readEntry(s.path("a"), run); (err == nil) != valid {
			t.Errorf("as the entry of %s: %v", run, err)
		}
	}
}
