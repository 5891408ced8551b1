package guard

import (
	"context"
	"errors"
	"time"

	"berth/internal/retry"
)

const (
	// maxTimerSleep limits each sleep, because Go's timers stop while the host is suspended but the boot clock doesn't.
	maxTimerSleep = time.Second
	// noticeTimeout limits how long writing the notice file can delay SIGTERM, in case the filesystem is hung.
	noticeTimeout = 200 * time.Millisecond

	// While processes remain, the delay between SIGKILLs doubles from minKillRetry up to maxKillRetry.
	minKillRetry = 2 * time.Millisecond
	maxKillRetry = 100 * time.Millisecond
	// emptyCheckInterval is how often an empty cgroup is checked, since the runtime may still start a process in it.
	emptyCheckInterval = time.Second
	// goneCheckInterval is how often a run is checked once its cgroups no longer exist.
	goneCheckInterval = time.Minute
)

// enforceDeadline is the goroutine that stops one run on time. It sends SIGTERM, and later repeats SIGKILL until the
// run's processes are gone. It returns when ctx is done or the entry is removed.
func (t *deadlineTable) enforceDeadline(ctx context.Context, r *runTimer) {
	killDelay := minKillRetry
	for ctx.Err() == nil {
		e, due, waitMS := t.nextAction(r)
		switch due {
		case actNone:
			wait := time.Duration(waitMS) * time.Millisecond
			retry.Sleep(ctx, min(wait, maxTimerSleep), r.changed)
		case actTerm:
			t.terminate(r, &e)
		case actKill:
			var pause time.Duration
			pause, killDelay = t.kill(r, &e, killDelay)
			retry.Sleep(ctx, pause, r.changed)
		case actForget:
			_ = t.remove(e.Run) // remove logs any error itself
			return
		}
	}
}

// nextAction returns a copy of the entry, the action that's due, and how many milliseconds to wait if none is. It
// marks a signal as sent before the caller sends it, so that a new deadline can't cancel the signal in between.
func (t *deadlineTable) nextAction(r *runTimer) (e Entry, due action, wait int64) {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := t.now()
	due, wait = step(&r.entry, now)
	switch {
	case due == actTerm:
		r.entry.Termed = now
		t.markUnsaved(r.entry.Run)
	case due == actKill && r.entry.Killed == 0:
		r.entry.Killed = now
		t.markUnsaved(r.entry.Run)
		t.log.Info("run reached its deadline; killing its processes", "run", r.entry.Run, "late_ms", now-r.entry.Kill)
	}
	return r.entry, due, wait
}

// terminate writes the run's notice file and sends SIGTERM. The signal is sent even if the file can't be written.
func (t *deadlineTable) terminate(r *runTimer, e *Entry) {
	t.log.Info("run is nearing its deadline; sending SIGTERM", "run", e.Run, "pid", e.Pid, "left_ms", e.Kill-t.now())

	err := t.writeNotice(e)
	if e.Pid != 0 {
		err = errors.Join(err, t.processes.sendTerm(&e.Deadline))
	}
	t.recordEntryError(r, err)
}

// writeNotice writes the file that tells the container why it's being stopped. It gives up after noticeTimeout.
func (t *deadlineTable) writeNotice(e *Entry) error {
	if e.Notice == "" {
		return nil
	}

	written := make(chan error, 1)
	go func() { written <- t.processes.writeNotice(e.Notice, e.NoticeText) }()

	select {
	case err := <-written:
		return err
	case <-time.After(noticeTimeout):
		return errors.New("timed out writing " + e.Notice + "; the filesystem may be hung")
	}
}

// kill makes one attempt to kill the run's processes, and returns how long to pause before the next attempt. delay is
// the current backoff, which applies while processes remain. The caller should pass nextDelay to the next attempt.
func (t *deadlineTable) kill(r *runTimer, e *Entry, delay time.Duration) (pause, nextDelay time.Duration) {
	state, err := t.processes.killCgroups(e.Cgroups)
	t.recordEntryError(r, err)
	t.setEmptied(r, state != processesRemain)

	switch state {
	case processesRemain:
		return delay, min(2*delay, maxKillRetry)
	case cgroupsEmpty:
		return emptyCheckInterval, minKillRetry
	}
	return goneCheckInterval, minKillRetry
}

// setEmptied records whether all the run's processes are gone. If new ones appear, Entry.Emptied is reset.
func (t *deadlineTable) setEmptied(r *runTimer, empty bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	wasEmpty := r.entry.Emptied != 0
	if empty == wasEmpty {
		return
	}

	r.entry.Emptied = 0
	if empty {
		r.entry.Emptied = t.now()
		t.log.Info("all run processes exited", "run", r.entry.Run, "took_ms", r.entry.Emptied-r.entry.Killed)
	}
	t.markUnsaved(r.entry.Run)
}

// recordEntryError sets Entry.Error, or clears it if err is nil. An error is logged only when it changes.
func (t *deadlineTable) recordEntryError(r *runTimer, err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	if text == r.entry.Error {
		return
	}

	r.entry.Error = text
	t.markUnsaved(r.entry.Run)
	if err != nil {
		t.lastError = "run " + r.entry.Run + ": " + text
		t.log.Error("failed to signal run processes", "run", r.entry.Run, "error", err)
	}
}
