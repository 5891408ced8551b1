package guard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"berth/internal/retry"
)

// processKiller signals runs' processes. hostProcesses is the real implementation.
type processKiller interface {
	// checkCgroup returns ErrInvalid if dir can't be a run's cgroup. A missing directory is valid.
	checkCgroup(dir string) error
	// writeNotice writes the file that tells a container why it's being stopped.
	writeNotice(path, text string) error
	// sendTerm sends the deadline's signal to the run's first process, if that process still exists.
	sendTerm(d *Deadline) error
	// killCgroups sends SIGKILL to all processes in the cgroups. It returns the state that it found beforehand,
	// because the signals take a moment to have an effect.
	killCgroups(dirs []string) (cgroupState, error)
	// thawCgroup resumes the processes in a frozen cgroup.
	thawCgroup(dir string) error
}

// cgroupState describes what's left of a run's cgroups.
type cgroupState int

const (
	processesRemain cgroupState = iota
	cgroupsEmpty
	cgroupsGone
)

// deadlineTable stores and enforces deadlines. It has one entry per run, which holds the deadline and records when
// signals were sent. Each entry has its own goroutine, so that a hung disk or process doesn't delay the others.
//
// Each entry also has a file. A new deadline is written there before it takes effect, while other changes to the entry
// are written afterward, by saveLoop.
type deadlineTable struct {
	bootID    string
	now       func() int64 // returns milliseconds since boot
	store     *store
	processes processKiller
	log       *slog.Logger

	// storeMu is held while a file is being written, and must be locked before mu. mu is never held during I/O, so
	// that a hung disk can't delay a SIGKILL.
	storeMu sync.Mutex
	closed  bool // set once new deadlines are refused; guarded by storeMu

	mu        sync.Mutex
	timers    map[string]*runTimer // keyed by run ID
	unsaved   map[string]bool      // runs with changes that aren't on disk yet
	lastError string               // reported as Status.LastError

	ctx        context.Context // the parent of every timer's context
	goroutines sync.WaitGroup
	saveNow    chan struct{} // wakes saveLoop
}

// runTimer holds an entry and controls the goroutine that enforces it.
type runTimer struct {
	entry   Entry         // guarded by deadlineTable.mu
	changed chan struct{} // wakes the goroutine when the deadline changes
	cancel  context.CancelFunc
}

// start loads the stored entries and enforces them in the background until ctx is done. Runs that are past their
// deadline are killed immediately.
func (t *deadlineTable) start(ctx context.Context) error {
	entries, problems, err := t.store.load(t.bootID)
	if err != nil {
		return err
	}

	t.ctx = ctx
	t.timers = map[string]*runTimer{}
	t.unsaved = map[string]bool{}
	t.saveNow = make(chan struct{}, 1)

	t.mu.Lock()
	defer t.mu.Unlock()

	for _, p := range problems {
		t.log.Error("can't enforce saved deadline", "error", p)
		t.lastError = p.Error()
	}

	for _, e := range entries {
		t.startTimer(e)
	}

	t.goroutines.Go(func() { t.saveLoop(ctx) })
	return nil
}

// startTimer adds an entry and starts its goroutine. The caller must hold t.mu.
func (t *deadlineTable) startTimer(e Entry) {
	ctx, cancel := context.WithCancel(t.ctx)
	r := &runTimer{entry: e, changed: make(chan struct{}, 1), cancel: cancel}
	t.timers[e.Run] = r
	t.goroutines.Go(func() { t.enforceDeadline(ctx, r) })
}

// setDeadline saves a run's deadline and puts it in force. The new deadline may be earlier than the current one only
// if allowEarlier is true.
func (t *deadlineTable) setDeadline(d *Deadline, allowEarlier bool) error {
	if d.BootID != t.bootID {
		return fmt.Errorf("%w: run %s has boot ID %q, current is %s", ErrOtherBoot, d.Run, d.BootID, t.bootID)
	}

	for _, dir := range d.Cgroups {
		if err := t.processes.checkCgroup(dir); err != nil {
			return fmt.Errorf("run %s: %w", d.Run, err)
		}
	}

	t.storeMu.Lock()
	defer t.storeMu.Unlock()

	if t.closed {
		return errors.New("berth-guard is shutting down")
	}

	// Save the entry before putting it in force, so that an acknowledged deadline survives a restart.
	t.mu.Lock()
	next, err := t.entryWith(d, allowEarlier)
	t.mu.Unlock()
	if err != nil {
		return err
	}

	if err := t.store.write(&next); err != nil {
		return t.recordFailure(fmt.Errorf("save deadline for run %s: %w", d.Run, err))
	}
	return t.commit(d, allowEarlier, &next)
}

// commit puts a deadline in force after setDeadline has written the entry stored to disk.
//
// t.mu wasn't held during that write, so the old deadline may have passed and signals may have been sent. commit
// therefore computes the entry again. If that rejects d, the old entry stays in force, and commit returns the error.
// In either case, it schedules another write if the file differs from the entry in force.
func (t *deadlineTable) commit(d *Deadline, allowEarlier bool, stored *Entry) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	next, rejection := t.entryWith(d, allowEarlier)
	r := t.timers[d.Run]
	if r == nil {
		t.startTimer(next)
		return rejection
	}

	r.entry = next
	fileIsCurrent := next.Kill == stored.Kill &&
		next.Termed == stored.Termed &&
		next.Killed == stored.Killed &&
		next.Emptied == stored.Emptied
	if !fileIsCurrent {
		t.markUnsaved(d.Run)
	}

	retry.Notify(r.changed)
	return rejection
}

// entryWith returns what the run's entry would be with the new deadline, without changing the table. If it rejects the
// deadline for a run that has an entry, it returns that entry along with the error. The caller must hold t.mu.
func (t *deadlineTable) entryWith(d *Deadline, allowEarlier bool) (Entry, error) {
	if r := t.timers[d.Run]; r != nil {
		return ReplaceDeadline(&r.entry, d, allowEarlier, t.now())
	}
	if len(t.timers) >= maxEntries {
		return Entry{}, fmt.Errorf("run %s: deadline limit reached (%d)", d.Run, maxEntries)
	}
	return Entry{Deadline: *d}, nil
}

// remove deletes a run's entry from disk and memory.
func (t *deadlineTable) remove(run string) error {
	if !isRunName(run) {
		return fmt.Errorf("%w: run %.200q", ErrInvalid, run)
	}

	t.storeMu.Lock()
	defer t.storeMu.Unlock()

	if err := t.store.remove(run); err != nil {
		return t.recordFailure(fmt.Errorf("remove deadline for run %s: %w", run, err))
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	if r := t.timers[run]; r != nil {
		r.cancel()
		delete(t.timers, run)
	}
	return nil
}

// refuseDeadlines prepares the guard to quit, by making setDeadline fail from now on. If the table isn't empty, it
// changes nothing and returns ErrBusy.
func (t *deadlineTable) refuseDeadlines() error {
	t.storeMu.Lock()
	defer t.storeMu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()

	if n := len(t.timers); n > 0 {
		return fmt.Errorf("%w (%d)", ErrBusy, n)
	}
	t.closed = true
	return nil
}

// list returns all entries, sorted by run ID.
func (t *deadlineTable) list() []Entry {
	t.mu.Lock()
	defer t.mu.Unlock()

	var entries []Entry
	for _, run := range slices.Sorted(maps.Keys(t.timers)) {
		entries = append(entries, t.timers[run].entry)
	}
	return entries
}

// fillStatus sets the fields of s that describe the table.
func (t *deadlineTable) fillStatus(s *Status) {
	s.Damaged = t.store.countDamaged()

	t.mu.Lock()
	defer t.mu.Unlock()
	s.Entries = len(t.timers)
	s.LastError = t.lastError
}

// recordFailure logs err, keeps it for Status.LastError, and returns it.
func (t *deadlineTable) recordFailure(err error) error {
	t.log.Error("guard operation failed", "error", err)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastError = err.Error()
	return err
}

// markUnsaved schedules a write of the run's entry. The caller must hold t.mu.
func (t *deadlineTable) markUnsaved(run string) {
	t.unsaved[run] = true
	retry.Notify(t.saveNow)
}

// saveLoop writes changed entries to disk in the background, so that the next guard process can load and list them.
func (t *deadlineTable) saveLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			t.saveAll() // leave the latest state for the next guard
			return
		case <-t.saveNow:
			t.saveAll()
		}
	}
}

func (t *deadlineTable) saveAll() {
	t.mu.Lock()
	runs := slices.Sorted(maps.Keys(t.unsaved))
	clear(t.unsaved)
	t.mu.Unlock()

	for _, run := range runs {
		t.saveOne(run)
	}
}

func (t *deadlineTable) saveOne(run string) {
	t.storeMu.Lock()
	defer t.storeMu.Unlock()

	t.mu.Lock()
	r := t.timers[run]
	if r == nil { // the entry has been removed since it changed
		t.mu.Unlock()
		return
	}
	e := r.entry
	t.mu.Unlock()

	if err := t.store.write(&e); err != nil {
		// There's no caller to tell, and the entry stays in force in memory.
		_ = t.recordFailure(fmt.Errorf("save state for run %s: %w", run, err))
	}
}
