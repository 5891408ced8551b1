package guard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	runAsTestProcess() // doesn't return in a guard process
	goleak.VerifyTestMain(m)
}

const testBoot = "boot-1"

// fakeProcesses records all calls with their times.
type fakeProcesses struct {
	now func() int64

	mu    sync.Mutex
	did   []string
	alive map[string]int // cgroup → number of kills until the cgroup is empty; absent: no such cgroup
	hangs chan struct{}  // blocks kills of "/cg/hung"
	bad   error          // error of every kill
}

func (f *fakeProcesses) record(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.did = append(f.did, fmt.Sprintf("%d ", f.now())+fmt.Sprintf(format, args...))
}

func (f *fakeProcesses) log() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Join(f.did, "; ")
}

func (f *fakeProcesses) checkCgroup(dir string) error {
	if dir == "/cg" {
		return fmt.Errorf("%w: the root", ErrInvalid)
	}
	return nil
}

func (f *fakeProcesses) writeNotice(path, text string) error {
	f.record("notice %s %s", path, text)
	if path == "/hung" {
		<-f.hangs
	}
	return nil
}

func (f *fakeProcesses) sendTerm(d *Deadline) error {
	f.record("term %s", d.Run)
	return nil
}

func (f *fakeProcesses) thawCgroup(dir string) error {
	f.record("thaw %s", dir)
	return nil
}

func (f *fakeProcesses) killCgroups(dirs []string) (cgroupState, error) {
	if slices.Contains(dirs, "/cg/hung") {
		<-f.hangs
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.bad != nil {
		return processesRemain, f.bad
	}
	left := cgroupsGone
	for _, dir := range dirs {
		n, ok := f.alive[dir]
		switch {
		case !ok:
			continue
		case n == 0:
			left = cgroupsEmpty
			continue
		}
		f.alive[dir]--
		f.did = append(f.did, fmt.Sprintf("%d kill %s", f.now(), filepath.Base(dir)))
		return processesRemain, nil
	}
	return left, nil
}

// testTable is a deadlineTable with a controlled clock.
type testTable struct {
	*deadlineTable
	host *fakeProcesses
	t    *testing.T
	dir  string
	end  func()
}

func newTestTable(t *testing.T, dir string, began time.Time) *testTable {
	t.Helper()
	now := func() int64 { return time.Since(began).Milliseconds() + 1000 }
	b := &testTable{t: t, dir: dir, host: &fakeProcesses{now: now, alive: map[string]int{}, hangs: make(chan struct{})}}
	b.open()
	return b
}

// open creates a new table from the files on disk.
func (b *testTable) open() {
	b.t.Helper()
	store, err := openStore(b.dir)
	if err != nil {
		b.t.Fatal(err)
	}
	b.deadlineTable = &deadlineTable{bootID: testBoot, now: b.host.now, store: store, processes: b.host, log: slog.New(slog.DiscardHandler)}
	ctx, cancel := context.WithCancel(context.Background())
	if err := b.start(ctx); err != nil {
		b.t.Fatal(err)
	}
	b.end = func() {
		cancel()
		b.goroutines.Wait()
	}
}

func (b *testTable) deadline(run string, term, kill int64) *Deadline {
	return &Deadline{Run: run, BootID: testBoot, Term: term, Kill: kill, Pid: 77, Cgroups: []string{"/cg/" + run}}
}

func (b *testTable) noError(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *testTable) entry(run string) Entry {
	b.t.Helper()
	for _, e := range b.list() {
		if e.Run == run {
			return e
		}
	}
	b.t.Fatalf("no entry of %s", run)
	return Entry{}
}

func (b *testTable) checkCalls(did string) {
	b.t.Helper()
	if got := b.host.log(); got != did {
		b.t.Errorf("did %q\nwant %q", got, did)
	}
}

// inSynctest runs a test with a clock that starts at 1000 ms.
func inSynctest(t *testing.T, test func(*testTable)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		b := newTestTable(t, dir, time.Now())
		test(b)
		b.end()
	})
}

func TestTermThenKill(t *testing.T) {
	inSynctest(t, func(b *testTable) {
		b.host.alive["/cg/a"] = 3
		d := b.deadline("a", 31_000, 61_000)
		d.Notice, d.NoticeText = "/n", "ends"
		b.noError(b.setDeadline(d, false))
		time.Sleep(29 * time.Second)
		synctest.Wait()
		b.checkCalls("")
		time.Sleep(time.Hour)
		synctest.Wait()
		b.checkCalls("31000 notice /n ends; 31000 term a; 61000 kill a; 61002 kill a; 61006 kill a")
		if e := b.entry("a"); e.Termed != 31_000 || e.Killed != 61_000 || e.Emptied != 61_014 || e.Error != "" {
			t.Errorf("%+v", e)
		}
		// New processes are killed as long as the cgroup exists.
		b.host.mu.Lock()
		b.host.alive["/cg/a"] = 1
		b.host.mu.Unlock()
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if e := b.entry("a"); e.Emptied < 3_600_000 || b.host.alive["/cg/a"] != 0 {
			t.Errorf("%+v, %v", e, b.host.alive)
		}
	})
}

func TestRenewAndStop(t *testing.T) {
	inSynctest(t, func(b *testTable) {
		for _, run := range []string{"renewed", "stopped", "cleared"} {
			b.host.alive["/cg/"+run] = 1
			b.noError(b.setDeadline(b.deadline(run, 0, 5000), false))
		}
		if err := b.setDeadline(b.deadline("renewed", 0, 4999), false); !errors.Is(err, ErrEarlier) {
			t.Errorf("an earlier end: %v", err)
		}
		b.noError(b.setDeadline(b.deadline("renewed", 0, 9000), false))
		b.noError(b.setDeadline(b.deadline("stopped", 0, 2000), true))
		b.noError(b.remove("cleared"))
		b.noError(b.remove("cleared"))
		time.Sleep(10 * time.Second)
		synctest.Wait()
		b.checkCalls("2000 kill stopped; 9000 kill renewed")
		if err := b.setDeadline(b.deadline("renewed", 0, 99_000), false); !errors.Is(err, ErrEnded) {
			t.Errorf("a later end after the end: %v", err)
		}
		other := b.deadline("x", 0, 5)
		other.BootID = "boot-2"
		if err := b.setDeadline(other, false); !errors.Is(err, ErrOtherBoot) {
			t.Errorf("of another boot: %v", err)
		}
		other = b.deadline("x", 0, 5)
		other.Cgroups = []string{"/cg"}
		if err := b.setDeadline(other, false); !errors.Is(err, ErrInvalid) {
			t.Errorf("of a root cgroup: %v", err)
		}
		b.noError(b.setDeadline(b.deadline("overdue", 0, 5), false)) // the cgroup is gone
		synctest.Wait()
		if e := b.entry("overdue"); e.Emptied != 11_000 {
			t.Errorf("%+v", e)
		}
	})
}

func TestRestart(t *testing.T) {
	inSynctest(t, func(b *testTable) {
		for _, run := range []string{"later", "missed", "ended"} {
			b.host.alive["/cg/"+run] = 1
		}
		b.noError(b.setDeadline(b.deadline("later", 40_000, 60_000), false))
		b.noError(b.setDeadline(b.deadline("missed", 10_000, 20_000), false))
		b.noError(b.setDeadline(b.deadline("ended", 1500, 2000), false))
		time.Sleep(3 * time.Second)
		synctest.Wait()
		b.checkCalls("1500 term ended; 2000 kill ended")
		before := b.entry("ended")
		b.end()
		b.noError(os.WriteFile(b.store.path("torn"), []byte(`{"run":"torn"`), 0o600))
		b.noError(os.WriteFile(b.store.path("half")+".new", []byte(`{`), 0o600))
		foreign := Entry{Deadline: *b.deadline("foreign", 0, 99)}
		foreign.BootID = "boot-0"
		b.noError(b.store.write(&foreign))
		flipped, err := os.ReadFile(b.store.path("later"))
		b.noError(err)
		b.noError(os.WriteFile(b.store.path("flipped"), []byte(strings.Replace(string(flipped), "60000", "60001", 1)), 0o600))
		time.Sleep(27 * time.Second) // no guard runs at 10 000 and 20 000 ms
		b.open()
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		b.checkCalls("1500 term ended; 2000 kill ended; 31000 kill missed")
		if e := b.entry("ended"); e.Emptied != before.Emptied || e.Killed != 2000 {
			t.Errorf("before %+v, after %+v", before, e)
		}
		var runs []string
		for _, e := range b.list() {
			runs = append(runs, e.Run)
		}
		if got := strings.Join(runs, " "); got != "ended later missed" || b.store.countDamaged() != 2 {
			t.Errorf("in force: %s; put aside: %d", got, b.store.countDamaged())
		}
		left, _ := os.ReadDir(b.store.dir)
		if len(left) != 3 {
			t.Errorf("stored: %v", left)
		}
		s := Status{}
		if b.fillStatus(&s); !strings.Contains(s.LastError, "is corrupted") {
			t.Errorf("status: %+v", s)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		b.checkCalls("1500 term ended; 2000 kill ended; 31000 kill missed; 40000 term later; 60000 kill later")
	})
}

// An entry is removed from memory and disk a day after its end.
func TestForget(t *testing.T) {
	inSynctest(t, func(b *testTable) {
		b.noError(b.setDeadline(b.deadline("old", 0, 2000), false))
		time.Sleep(24*time.Hour - time.Minute)
		synctest.Wait()
		b.entry("old")
		time.Sleep(3 * time.Minute)
		synctest.Wait()
		if left, _ := os.ReadDir(b.store.dir); len(b.list()) > 0 || len(left) > 0 {
			t.Errorf("left: %v, %v", b.list(), left)
		}
	})
}

// A hanging process or notice delays no other entry.
func TestHung(t *testing.T) {
	inSynctest(t, func(b *testTable) {
		b.host.alive["/cg/other"] = 1
		hung := b.deadline("hung", 1500, 2000)
		hung.Notice = "/hung"
		b.noError(b.setDeadline(hung, false))
		b.noError(b.setDeadline(b.deadline("other", 0, 2500), false))
		time.Sleep(5 * time.Second)
		synctest.Wait()
		b.checkCalls("1500 notice /hung ; 1700 term hung; 2500 kill other")
		if e := b.entry("hung"); e.Killed != 2000 || e.Emptied != 0 || !strings.Contains(e.Error, "may be hung") {
			t.Errorf("%+v", e)
		}
		close(b.host.hangs)
	})
}

// A failed action is retried, and the error is reported until the action succeeds.
func TestErrorsGoOn(t *testing.T) {
	inSynctest(t, func(b *testTable) {
		b.host.alive["/cg/a"] = 1
		b.host.bad = errors.New("no")
		b.noError(b.setDeadline(b.deadline("a", 0, 2000), false))
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if e := b.entry("a"); e.Error != "no" || e.Emptied != 0 {
			t.Errorf("%+v", e)
		}
		b.host.mu.Lock()
		b.host.bad = nil
		b.host.mu.Unlock()
		time.Sleep(500 * time.Millisecond)
		synctest.Wait()
		if e := b.entry("a"); e.Error != "" || e.Emptied == 0 {
			t.Errorf("%+v", e)
		}
	})
}

// A deadline is acknowledged only after the write. After a disk error the old
// deadline stays in force.
func TestDiskFails(t *testing.T) {
	inSynctest(t, func(b *testTable) {
		b.host.alive["/cg/a"] = 1
		b.noError(b.setDeadline(b.deadline("a", 0, 2000), false))
		b.noError(os.RemoveAll(b.store.dir))
		if err := b.setDeadline(b.deadline("a", 0, 9000), false); err == nil {
			t.Error("acknowledged without a disk")
		}
		if err := b.setDeadline(b.deadline("b", 0, 9000), false); err == nil || len(b.list()) != 1 {
			t.Error("held without a disk")
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		b.checkCalls("2000 kill a")
	})
}

func TestBounds(t *testing.T) {
	inSynctest(t, func(b *testTable) {
		if err := b.refuseDeadlines(); err != nil {
			t.Error(err)
		}
		if err := b.setDeadline(b.deadline("late", 0, 9000), false); err == nil {
			t.Error("a guard that ends took a deadline")
		}
		b.closed = false
		b.mu.Lock()
		for i := range maxEntries {
			run := fmt.Sprint("r", i)
			b.startTimer(Entry{Deadline: *b.deadline(run, 0, 1<<40)})
		}
		b.mu.Unlock()
		if err := b.setDeadline(b.deadline("more", 0, 1<<40), false); err == nil || errors.Is(err, ErrInvalid) {
			t.Errorf("one too many: %v", err)
		}
		b.noError(b.setDeadline(b.deadline("r7", 0, 1<<41), false))
		if err := b.refuseDeadlines(); !errors.Is(err, ErrBusy) {
			t.Errorf("end of a guard with deadlines: %v", err)
		}
	})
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
