package guard

import (
	"context"
	"errors"
	"time"

	"berth/internal/retry"
)

const (
	// maxTimerSleep limits each sleep, because Go's timers stop while the host is
	// suspended and the boot clock doesn't.
	maxTimerSleep = time.Second
	// noticeTimeout is how long the write of the file Deadline.Notice may delay SIGTERM. The file system may hang.
	noticeTimeout = 200 * time.Millisecond

	minKillRetry = 2 * time.Millisecond // after the first SIGKILL, then doubled
	maxKillRetry = 100 * time.Millisecond
	// emptyCheckInterval is the time between checks of an empty cgroup: a runtime
	// may still start a process in it.
	emptyCheckInterval = time.Second
	goneCheckInterval  = time.Minute
)

// enforceDeadline enforces the deadline of one entry until ctx ends or the entry is
// removed.
func (t *deadlineTable) enforceDeadline(ctx context.Context, r *runTimer) {
	for killDelay := minKillRetry; ctx.Err() == nil; {
		switch e, due, waitMS := t.nextAction(r); due {
		case actNone:
			retry.Sleep(ctx, min(maxTimerSleep, time.Duration(waitMS)*time.Millisecond), r.changed)
		case actTerm:
			t.terminate(r, &e)
		case actKill:
			var pause time.Duration
			pause, killDelay = t.kill(r, &e, killDelay)
			retry.Sleep(ctx, pause, r.changed)
		case actForget:
			_ = t.remove(e.Run) // remove records its error
			return
		}
	}
}

// nextAction returns the action that is due, and records it before the execution. A
// later deadline can't revoke a recorded action.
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

func (t *deadlineTable) terminate(r *runTimer, e *Entry) {
	t.log.Info("run is nearing its deadline; sending SIGTERM", "run", e.Run, "pid", e.Pid, "left_ms", e.Kill-t.now())
	err := t.writeNotice(e)
	if e.Pid != 0 {
		err = errors.Join(err, t.processes.sendTerm(&e.Deadline))
	}
	t.recordEntryError(r, err)
}

// writeNotice writes the file that tells the container why it is stopped, and waits for at most noticeTimeout.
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

// kill kills the run's processes once. delay is the pause if processes remain. kill returns the pause until the
// next attempt or check, and the delay for the next call.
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

// setEmptied records whether all processes of the run are gone. New processes reset
// the time.
func (t *deadlineTable) setEmptied(r *runTimer, empty bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if empty == (r.entry.Emptied != 0) {
		return
	}
	r.entry.Emptied = 0
	if empty {
		r.entry.Emptied = t.now()
		t.log.Info("all run processes exited", "run", r.entry.Run, "took_ms", r.entry.Emptied-r.entry.Killed)
	}
	t.markUnsaved(r.entry.Run)
}

// recordEntryError stores the last error of an entry and logs it once.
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
