package guard

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A deadline is valid at each limit. TestCheck tests one value beyond.
func TestLimits(t *testing.T) {
	cgroups := make([]string, maxCgroups)
	for i := range cgroups {
		cgroups[i] = "/sys/fs/cgroup/a"
	}
	long := "/" + strings.Repeat("x", maxPath-2)
	d := Deadline{
		Run: strings.Repeat("r", maxRun), BootID: "b", Term: 2, Kill: 2, Pid: 2, Cgroups: cgroups,
		Notice: long, NoticeText: strings.Repeat("x", MaxNotice),
	}
	if err := d.check(); err != nil {
		t.Errorf("at the limits: %.200v", err)
	}
	d.Notice = long + "x"
	if err := d.check(); !errors.Is(err, ErrInvalid) {
		t.Errorf("a path of %d bytes: %.200v", len(d.Notice), err)
	}
}

func TestLengthOfARun(t *testing.T) {
	b := newTestTable(t, t.TempDir(), time.Now())
	defer b.end()
	for n, isValid := range map[int]bool{maxRun: true, maxRun + 1: false} {
		if err := b.remove(strings.Repeat("r", n)); (err == nil) != isValid {
			t.Errorf("a run of %d characters: %.200v", n, err)
		}
	}
}

func TestLengthOfTheSocket(t *testing.T) {
	dir := t.TempDir()
	for n, isValid := range map[int]bool{maxSocketPath: true, maxSocketPath + 1: false} {
		l, err := listen(filepath.Join(dir, strings.Repeat("s", n-len(dir)-1)))
		if (err == nil) != isValid {
			t.Errorf("a path of %d bytes: %v", n, err)
		}
		if l != nil {
			l.Close()
		}
	}
}

func TestReplacedTerm(t *testing.T) {
	held := Entry{Deadline: Deadline{Run: "r", Term: 100, Kill: 200}, Termed: 105}
	for term, want := range map[int64]int64{105: 105, 106: 0} {
		got, err := replaceDeadline(&held, &Deadline{Run: "r", Term: term, Kill: 300}, false, 110)
		if err != nil || got.Termed != want {
			t.Errorf("a new SIGTERM at %d ms after one at 105: sent at %d, want %d (%v)", term, got.Termed, want, err)
		}
	}
}

func TestInvisibleProcess(t *testing.T) {
	if err := sendSignal(&os.Process{}, 0); err == nil || !strings.Contains(err.Error(), "isn't visible") {
		t.Errorf("process 0: %v", err)
	}
}
