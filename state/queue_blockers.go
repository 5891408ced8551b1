package state

import (
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// A blocker is an active run that holds resources a pending run is waiting for. The blocker's owner gets a notice
// saying who is waiting, so that they can choose to stop the blocker. Run.Notice records the latest notice. Nothing in
// this file stops a run.

// MaxBlockers is the maximum number of blockers recorded for one pending run.
const MaxBlockers = 64

// These limit how often a blocker's owner gets a new notice. If the waiting run belongs to the same user as the run in
// the previous notice, noticeInterval must have passed. For another user's run, minNoticeInterval is enough.
const (
	noticeInterval    = 24 * time.Hour
	minNoticeInterval = time.Hour
)

// setBlockers records which runs are blocking a pending run, and notifies their owners.
func (t placer) setBlockers(id string, blockers []string) {
	waiting := runs.Get(t, "id", id)
	if waiting.Phase != model.PhasePending {
		return
	}

	if len(blockers) > MaxBlockers {
		blockers = blockers[:MaxBlockers]
	}
	if !slices.Equal(waiting.Blockers, blockers) {
		updated := *waiting
		updated.Blockers = blockers
		t.runs.put(&updated)
	}

	for _, blockerID := range blockers {
		blocker := runs.Get(t, "id", blockerID)
		notice := nextNotice(t, blocker, waiting, t.at)
		if notice == nil {
			continue
		}

		updated := *blocker
		updated.Notice = notice
		t.runs.put(&updated)

		// nextNotice keeps the old user and time if it's too soon to notify the owner again.
		if old := blocker.Notice; old != nil && old.User == notice.User && old.At.Equal(notice.At) {
			continue
		}

		// The event goes to the blocker's workspace, so it must not reveal names from other workspaces.
		sameWorkspace := func(workspace string) bool { return workspace == updated.Workspace }
		t.addEvent(model.Event{
			Type:      "instance.in_the_way",
			Object:    updated.Instance,
			Workspace: updated.Workspace,
			Instance:  updated.Instance,
			Run:       updated.ID,
			Node:      updated.Node,
			Message:   InTheWayMessage(t, &updated, sameWorkspace),
		})
	}
}

// nextNotice returns a new notice that tells blocker about the waiting run, or nil if blocker's notice doesn't need to
// change. blocker may be nil.
func nextNotice(in memdb.Reader, blocker, waiting *model.Run, now time.Time) *model.Notice {
	if blocker == nil || !blocker.Phase.IsActive() {
		return nil
	}

	old := blocker.Notice
	next := &model.Notice{Run: waiting.ID, User: waiting.User, At: now}
	if old == nil {
		return next
	}

	// A notice keeps naming the same run for as long as that run is blocked.
	if other := waitingBehind(in, blocker); other != nil && other.ID != waiting.ID {
		return nil
	}

	sameRun := old.Run == waiting.ID
	elapsed := now.Sub(old.At)
	dueForOtherUser := old.User != waiting.User && elapsed >= minNoticeInterval
	dueForOtherRun := !sameRun && elapsed >= noticeInterval
	if dueForOtherUser || dueForOtherRun {
		return next
	}
	if sameRun {
		return nil
	}

	// A different run is waiting now, but it's too soon to notify the owner again. Keep the old user and time, which
	// decide when the next notice is due.
	return &model.Notice{Run: waiting.ID, User: old.User, At: old.At}
}

// HasDueNotices reports whether any of a waiting run's blockers needs a new or updated notice.
func HasDueNotices(in memdb.Reader, waiting *model.Run, now time.Time) bool {
	for _, id := range waiting.Blockers {
		blocker := runs.Get(in, "id", id)
		if nextNotice(in, blocker, waiting, now) != nil {
			return true
		}
	}
	return false
}

// waitingBehind returns the run named in a blocker's latest notice, or nil if that run is no longer blocked by it.
func waitingBehind(in memdb.Reader, blocker *model.Run) *model.Run {
	if blocker.Notice == nil || !blocker.Phase.IsActive() {
		return nil
	}

	waiting := runs.Get(in, "id", blocker.Notice.Run)
	if waiting == nil || waiting.Phase != model.PhasePending || !slices.Contains(waiting.Blockers, blocker.ID) {
		return nil
	}
	return waiting
}

// InTheWayMessage describes the run that is waiting for a blocker, or returns "" if there is none. canSee reports
// whether the reader may see the names in a workspace.
func InTheWayMessage(in memdb.Reader, blocker *model.Run, canSee func(workspace string) bool) string {
	waiting := waitingBehind(in, blocker)
	if waiting == nil {
		return ""
	}

	who := "a run in another workspace"
	if canSee(waiting.Workspace) {
		who = fmt.Sprintf("%s (%s)", instanceName(in, waiting), waiting.User)
	}

	needs := GrantOn(in, blocker.Node, waiting.Resources) // with the CPUs and memory that it would get on this node
	what := words.Count(needs.GPUCount, "GPU")
	switch {
	case waiting.Reason == "waiting_for_cpu":
		cpus := (needs.CPUMilli + 999) / 1000 // rounded up
		what = words.Count(int(cpus), "CPU")
	case waiting.Reason == "waiting_for_memory":
		what = words.Size(needs.MemoryMiB) + " of memory"
	case waiting.Reason == "waiting_for_storage":
		what = words.Size(needs.StorageMiB) + " of storage"
	case needs.IsShared():
		what = "a fraction of a GPU"
	}

	if waiting.Size > 0 { // the run is one rank (member) of a multi-node job
		what += fmt.Sprintf(" per rank (%d ranks)", waiting.Size)
	}

	return fmt.Sprintf("%s is blocking %s, which has been waiting for %s since %s",
		instanceName(in, blocker), who, what, words.Time(waiting.Since))
}
