package guard

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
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
	if err := d.Check(); err != nil {
		t.Errorf("at the limits: %.200v", err)
	}
	d.Notice = long + "x"
	if err := d.Check(); !errors.Is(err, ErrInvalid) {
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
		got, err := ReplaceDeadline(&held, &Deadline{Run: "r", Term: term, Kill: 300}, false, 110)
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

func TestLimitsOfTheSignal(t *testing.T) {
	for signal, isValid := range map[int]bool{-1: false, 0: true, maxSignal: true, maxSignal + 1: false} {
		d := later("r")
		d.Signal = signal
		if err := d.Check(); (err == nil) != isValid {
			t.Errorf("signal %d: %v", signal, err)
		}
	}
}

func TestLengthOfARequest(t *testing.T) {
	overhead := len(`{"op":"clear","run":""}`)
	for size, want := range map[int]error{maxLine - 1: ErrUnavailable, maxLine: ErrInvalid} {
		if err := NewClient("/nowhere").Clear(t.Context(), strings.Repeat("r", size-overhead)); !errors.Is(err, want) {
			t.Errorf("%d bytes: %.200v, want %v", size, err, want)
		}
	}
}

// If an entry changes during the write of a new deadline, the entry is written again.
func TestChangeDuringAWrite(t *testing.T) {
	d := later("r")
	moved := d
	moved.Kill++
	for i, stored := range []Entry{{Deadline: d}, {Deadline: moved}, {Deadline: d, Termed: 1}, {Deadline: d, Killed: 1}, {Deadline: d, Emptied: 1}} {
		table := deadlineTable{now: func() int64 { return 1 }, timers: map[string]*runTimer{"r": {entry: Entry{Deadline: d}}}, unsaved: map[string]bool{}}
		if err := table.commit(&d, false, &stored); err != nil || table.unsaved["r"] != (i > 0) {
			t.Errorf("%+v is on disk: unsaved %t, %v", stored, table.unsaved["r"], err)
		}
	}
}

func TestFileOfAnotherRun(t *testing.T) {
	s := store{dir: t.TempDir()}
	if err := s.write(&Entry{Deadline: later("a")}); err != nil {
		t.Fatal(err)
	}
	for run, isValid := range map[string]bool{"a": true, "b": false} {
		if _, err := readEntry(s.path("a"), run); (err == nil) != isValid {
			t.Errorf("as the entry of %s: %v", run, err)
		}
	}
}

func TestReadPids(t *testing.T) {
	dir := t.TempDir()
	for text, isValid := range map[string]bool{"": true, "0\n7\n": true, "-1\n": false, "x\n": false} {
		if err := os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := readPids(dir); (err == nil) != isValid {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestReadStat(t *testing.T) {
	stat, err := ReadStat(os.Getpid())
	session, _ := unix.Getsid(0)
	if err != nil || stat.Parent != os.Getppid() || stat.Session != session || stat.Start == 0 || stat.IsZombie {
		t.Errorf("%+v, %v", stat, err)
	}
}
