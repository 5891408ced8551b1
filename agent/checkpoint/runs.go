package checkpoint

import (
	"maps"
	"slices"
	"time"

	"berth/model"
)

// Deadline holds the times at which a run gets SIGTERM and SIGKILL, in milliseconds on the boot clock. The zero value
// means that there's no deadline.
type Deadline struct {
	Term int64 `json:"term_ms"`
	Kill int64 `json:"kill_ms"`
}

// Lifecycle records when a run's process started and when it must stop. Times are in milliseconds on the boot clock of
// BootID. The deadlines are copies of those held by the guard, the separate process that enforces them.
type Lifecycle struct {
	BootID string `json:"boot_id"`
	// StartedMS is when the process started, or zero if it hasn't yet.
	StartedMS int64 `json:"started_ms,omitempty"`
	// StartingMS is when the runtime was told to start the process. It's zero again once the outcome is known.
	StartingMS int64 `json:"starting_ms,omitempty"`
	// Origin is the wall clock time from which LivedMS counts, for use after a reboot. It's zero unless the process may
	// be running.
	Origin time.Time `json:"origin,omitzero"`
	// FrozenMS is how long the process has been frozen because the node's disk was full.
	FrozenMS int64 `json:"frozen_ms,omitempty"`
	// LivedMS is how long the process is known to have run.
	LivedMS int64 `json:"lived_ms,omitempty"`
	// Unused is how much of LivedMS the run spent on idle or broken GPUs.
	Unused model.UnusedTime `json:"unused,omitzero"`
	// Lease is when the run must stop unless the node reaches the cluster again before then.
	Lease Deadline `json:"lease,omitzero"`
	// Max is when the run reaches its max_duration.
	Max Deadline `json:"max,omitzero"`
	// Expiry is when the run must stop because its instance's lifetime has ended. It was computed from DeleteAt.
	Expiry   Deadline  `json:"expiry,omitzero"`
	DeleteAt time.Time `json:"delete_at,omitzero"`

	// Restarts records how the node restarted the run's process on its own, because it couldn't reach the cluster.
	// After such a restart, StartedMS is backdated by Restarts.EarlierMS, so that the time since StartedMS is the
	// combined run time of all processes. FirstStartedMS is when the first process really started.
	Restarts       model.LocalRestarts `json:"restarts,omitzero"`
	FirstStartedMS int64               `json:"first_started_ms,omitempty"`

	// Health records which health checks the current process of a service has passed.
	Health PassedChecks `json:"health,omitzero"`
}

// PassedChecks records what has ever worked in a service's process. Only what worked once can be said to have broken.
type PassedChecks struct {
	Port bool `json:"port,omitempty"` // the port has accepted a connection
	Path bool `json:"path,omitempty"` // the health path has returned a 2xx status
}

// Deadline returns the earliest of Lease, Max and Expiry, with the reason to report.
func (l *Lifecycle) Deadline() (earliest Deadline, reason string) {
	consider := func(d Deadline, why string) {
		if d.Kill != 0 && (earliest.Kill == 0 || d.Kill < earliest.Kill) {
			earliest, reason = d, why
		}
	}
	consider(l.Lease, model.ReasonLeaseExpired)
	consider(l.Max, model.ReasonMaxDuration)
	consider(l.Expiry, model.ReasonLifetime)
	return earliest, reason
}

// SaveEnd stores a run's final report. Call it before deleting the container, which holds the exit status. A later call
// may add details, but is ignored if it would change the phase or reason.
func (f *File) SaveEnd(end model.RunReport) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	if saved, ok := f.data.Ends[end.Run]; ok && (saved.Phase != end.Phase || saved.Reason != end.Reason) {
		return nil
	}

	next := f.data
	next.Ends = maps.Clone(f.data.Ends)
	next.Ends[end.Run] = end
	return f.save(next)
}

// End returns a run's stored final report, or nil if there is none.
func (f *File) End(run string) *model.RunReport {
	f.mu.Lock()
	defer f.mu.Unlock()
	if end, ok := f.data.Ends[run]; ok {
		return &end
	}
	return nil
}

// SaveGraceStart records when a run was asked to stop, which starts its grace period.
func (f *File) SaveGraceStart(run string, at model.BootTimestamp) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.data
	next.GraceStarts = maps.Clone(f.data.GraceStarts)
	next.GraceStarts[run] = at
	return f.save(next)
}

// GraceStart returns the time on the boot clock at which a run was asked to stop, or zero if that didn't happen during
// the given boot.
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

	runs := slices.Sorted(maps.Keys(f.data.Lifecycles))
	return slices.DeleteFunc(runs, func(run string) bool { return f.data.Lifecycles[run].BootID == bootID })
}

// SaveLifetimes records how long each run's process has been running so far.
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

// Lifecycle returns a run's stored lifecycle. Deadlines from a different boot are left out.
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
		l.Expiry = Deadline{}
	}
	return l
}

// SetIdentity stores the details that identify a run to operators. They're saved with the next write.
func (f *File) SetIdentity(run string, identity model.RunIdentity) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.data.Identities[run] = identity
}

// Identities returns a copy of the stored identities, keyed by run ID.
func (f *File) Identities() map[string]model.RunIdentity {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.data.Identities)
}

// RetainRuns forgets every run for which isWanted returns false. The change is saved with the next write.
func (f *File) RetainRuns(isWanted func(run string) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.data.Identities, func(run string, _ model.RunIdentity) bool { return !isWanted(run) })
	maps.DeleteFunc(f.data.Ends, func(run string, _ model.RunReport) bool { return !isWanted(run) })
	maps.DeleteFunc(f.data.GraceStarts, func(run string, _ model.BootTimestamp) bool { return !isWanted(run) })
	maps.DeleteFunc(f.data.Lifecycles, func(run string, _ Lifecycle) bool { return !isWanted(run) })
}
