package checkpoint

import (
	"maps"
	"slices"
	"time"

	"berth/model"
)

// Deadline has the times at which a run gets SIGTERM and SIGKILL, in ms on the boot
// clock. Zero: never.
type Deadline struct {
	Term int64 `json:"term_ms"`
	Kill int64 `json:"kill_ms"`
}

// Lifecycle has start and deadlines of a run's process. Times are ms on the clock of one boot. The guard is a separate
// process that ends runs at their deadlines. The lease is the time that a run may live without contact to the cluster.
type Lifecycle struct {
	BootID    string `json:"boot_id"`
	StartedMS int64  `json:"started_ms,omitempty"` // 0: not started
	LivedMS   int64  `json:"lived_ms,omitempty"`   // time for which the process is known to have run
	// Unused has the parts of LivedMS in which the run held GPUs that were idle or broken.
	Unused model.UnusedTime `json:"unused,omitzero"`
	Lease  Deadline         `json:"lease,omitzero"` // end of the lease, as stored with the guard
	Max    Deadline         `json:"max,omitzero"`   // end of max_duration, as stored with the guard

	// After a local restart, StartedMS is backdated by Restarts.EarlierMS, so that the time since then is the combined
	// run time of all processes. FirstStartedMS is when the first one started.
	Restarts       model.LocalRestarts `json:"restarts,omitzero"`
	FirstStartedMS int64               `json:"first_started_ms,omitempty"`
}

// Deadline returns the earlier of Lease and Max, with the reason to report.
func (l *Lifecycle) Deadline() (Deadline, string) {
	switch {
	case l.Lease.Kill == 0 && l.Max.Kill == 0:
		return Deadline{}, ""
	case l.Max.Kill == 0 || l.Lease.Kill != 0 && l.Lease.Kill <= l.Max.Kill:
		return l.Lease, model.ReasonLeaseExpired
	}
	return l.Max, model.ReasonMaxDuration
}

// SaveEnd stores how a run ended, before the container with its exit status is
// deleted. A later call may add details, but not change phase or reason.
func (f *File) SaveEnd(end model.RunReport) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if first, ok := f.data.Ends[end.Run]; ok && (first.Phase != end.Phase || first.Reason != end.Reason) {
		return nil
	}
	next := f.data
	next.Ends = maps.Clone(f.data.Ends)
	next.Ends[end.Run] = end
	return f.save(next)
}

// End returns the stored end of a run, or nil.
func (f *File) End(run string) *model.RunReport {
	f.mu.Lock()
	defer f.mu.Unlock()
	if end, ok := f.data.Ends[run]; ok {
		return &end
	}
	return nil
}

// SaveGraceStart stores when a run was asked to end.
func (f *File) SaveGraceStart(run string, at model.BootTimestamp) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.data
	next.GraceStarts = maps.Clone(f.data.GraceStarts)
	next.GraceStarts[run] = at
	return f.save(next)
}

// GraceStart returns when a run was asked to end, on the clock of this boot; 0 if
// it wasn't.
func (f *File) GraceStart(run, bootID string) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if at := f.data.GraceStarts[run]; at.BootID == bootID {
		return time.Duration(at.BoottimeMS) * time.Millisecond
	}
	return 0
}

// SaveLifecycle stores the lifecycle of a run.
func (f *File) SaveLifecycle(run string, l Lifecycle) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.data
	next.Lifecycles = maps.Clone(f.data.Lifecycles)
	next.Lifecycles[run] = l
	return f.save(next)
}

// RunsOfEarlierBoots returns the runs that started before this boot, sorted.
func (f *File) RunsOfEarlierBoots(bootID string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.data.Lifecycles)), func(run string) bool { return f.data.Lifecycles[run].BootID == bootID })
}

// SaveLifetimes stores for how long the processes of runs have lived so far.
func (f *File) SaveLifetimes(runs []model.RunLifetime) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	next := f.data
	next.Lifecycles = maps.Clone(f.data.Lifecycles)
	for _, run := range runs {
		if l, ok := next.Lifecycles[run.Run]; ok && run.LivedMS > l.LivedMS {
			l.LivedMS = run.LivedMS
			l.Unused = run.Unused
			next.Lifecycles[run.Run] = l
		}
	}

	if maps.Equal(next.Lifecycles, f.data.Lifecycles) {
		return nil
	}
	return f.save(next)
}

// Lifecycle returns the stored lifecycle of a run, without the deadlines of an
// earlier boot.
func (f *File) Lifecycle(run, bootID string) Lifecycle {
	f.mu.Lock()
	defer f.mu.Unlock()
	l, ok := f.data.Lifecycles[run]
	if !ok {
		return Lifecycle{BootID: bootID}
	}
	if l.BootID != bootID {
		l.Lease = Deadline{}
		l.Max = Deadline{}
	}
	return l
}

// SetIdentity stores the names of a run. They reach the disk with the next write of the file.
func (f *File) SetIdentity(run string, identity model.RunIdentity) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.data.Identities[run] = identity
}

// Identities returns a copy of the stored names, by run.
func (f *File) Identities() map[string]model.RunIdentity {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.data.Identities)
}

// RetainRuns removes all runs for which isWanted returns false. The removal reaches the disk with the next write of the
// file.
func (f *File) RetainRuns(isWanted func(run string) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.data.Identities, func(run string, _ model.RunIdentity) bool { return !isWanted(run) })
	maps.DeleteFunc(f.data.Ends, func(run string, _ model.RunReport) bool { return !isWanted(run) })
	maps.DeleteFunc(f.data.GraceStarts, func(run string, _ model.BootTimestamp) bool { return !isWanted(run) })
	maps.DeleteFunc(f.data.Lifecycles, func(run string, _ Lifecycle) bool { return !isWanted(run) })
}
