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

// processKiller signals the processes of runs.
type processKiller interface {
	// checkCgroup returns ErrInvalid if a directory can't be the cgroup of a run. A
	// missing directory is valid.
	checkCgroup(dir string) error
	writeNotice(path, text string) error
	// sendTerm sends the signal of the deadline to the first process of the run if it still exists.
	sendTerm(d *Deadline) error
	// killCgroups sends SIGKILL to all processes in the cgroups. killCgroups
	// returns the state before the signals, which take effect a little later.
	killCgroups(dirs []string) (cgroupState, error)
	thawCgroup(dir string) error
}

// cgroupState says what is left of the cgroups of a run.
type cgroupState int

const (
	processesRemain cgroupState = iota
	cgroupsEmpty
	cgroupsGone
)

// deadlineTable stores and enforces deadlines. An entry is the deadline of one run, with the times of the signals that
// were sent for it. Each entry has its own goroutine, so that a hanging disk or process delays no other entry.
type deadlineTable struct {
	bootID    string
	now       func() int64
	store     *store
	processes processKiller
	log       *slog.Logger

	// storeMu is held during the write of a file. Lock storeMu before mu. mu is
	// never held during I/O, so that a hanging disk delays no SIGKILL.
	storeMu sync.Mutex
	closed  bool // guarded by storeMu: no new deadlines

	mu        sync.Mutex
	timers    map[string]*runTimer
	unsaved   map[string]bool // runs with changes that aren't on disk
	lastError string

	ctx        context.Context // of the timers
	goroutines sync.WaitGroup
	saveNow    chan struct{} // wakes saveLoop
}

// runTimer is an entry with its goroutine.
type runTimer struct {
	entry   Entry // guarded by deadlineTable.mu
	changed chan struct{}
	cancel  context.CancelFunc
}

// start loads the stored entries and enforces them until ctx ends. Overdue runs are
// killed at once.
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

// startTimer starts the goroutine of an entry. The caller holds mu.
func (t *deadlineTable) startTimer(e Entry) {
	ctx, cancel := context.WithCancel(t.ctx)
	r := &runTimer{entry: e, changed: make(chan struct{}, 1), cancel: cancel}
	t.timers[e.Run] = r
	t.goroutines.Go(func() { t.enforceDeadline(ctx, r) })
}

// setDeadline returns nil after the deadline is on disk and in force. Only with stop may the new deadline be earlier than
// the present deadline of the run.
func (t *deadlineTable) setDeadline(d *Deadline, stop bool) error {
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

	t.mu.Lock()
	next, err := t.replaceEntry(d, stop)
	t.mu.Unlock()

	if err != nil {
		return err
	}
	if err := t.store.write(&next); err != nil {
		return t.recordFailure(fmt.Errorf("save deadline for run %s: %w", d.Run, err))
	}
	return t.commit(d, stop, &next)
}

// commit puts a stored deadline in force. The old deadline may have been reached during the write, so commit computes
// the entry again, and schedules another write if the entry differs from stored.
func (t *deadlineTable) commit(d *Deadline, stop bool, stored *Entry) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	next, err := t.replaceEntry(d, stop)
	r := t.timers[d.Run]
	if r == nil {
		t.startTimer(next)
		return err
	}

	r.entry = next
	if next.Kill != stored.Kill || next.Termed != stored.Termed || next.Killed != stored.Killed || next.Emptied != stored.Emptied {
		t.markUnsaved(d.Run)
	}

	retry.Notify(r.changed)
	return err
}

// replaceEntry returns the entry of the run with a new deadline. The caller holds
// mu.
func (t *deadlineTable) replaceEntry(d *Deadline, stop bool) (Entry, error) {
	if r := t.timers[d.Run]; r != nil {
		return ReplaceDeadline(&r.entry, d, stop, t.now())
	}
	if len(t.timers) >= maxEntries {
		return Entry{}, fmt.Errorf("run %s: deadline limit reached (%d)", d.Run, maxEntries)
	}
	return Entry{Deadline: *d}, nil
}

// remove deletes the entry of a run from memory and disk.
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

// refuseDeadlines makes setDeadline fail from now on. If there are entries,
// refuseDeadlines changes nothing and returns ErrBusy.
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

// list returns all entries ordered by run.
func (t *deadlineTable) list() []Entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	var all []Entry
	for _, run := range slices.Sorted(maps.Keys(t.timers)) {
		all = append(all, t.timers[run].entry)
	}
	return all
}

func (t *deadlineTable) fillStatus(s *Status) {
	s.Damaged = t.store.countDamaged()
	t.mu.Lock()
	defer t.mu.Unlock()
	s.Entries = len(t.timers)
	s.LastError = t.lastError
}

// recordFailure stores an error for the status and returns it.
func (t *deadlineTable) recordFailure(err error) error {
	t.log.Error("guard operation failed", "error", err)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastError = err.Error()
	return err
}

// markUnsaved schedules a write of the run's entry. The caller holds mu.
func (t *deadlineTable) markUnsaved(run string) {
	t.unsaved[run] = true
	retry.Notify(t.saveNow)
}

// saveLoop writes changed entries in the background, for List and for the next guard process, which loads them at its
// start.
func (t *deadlineTable) saveLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			t.saveAll() // for the next guard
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
	if r == nil { // the entry was removed meanwhile
		t.mu.Unlock()
		return
	}

	e := r.entry
	t.mu.Unlock()

	if err := t.store.write(&e); err != nil {
		_ = t.recordFailure(fmt.Errorf("save state for run %s: %w", run, err))
	}
}
