package state

import (
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// evictionLimit is a rate limit on evictions, which stop runs in order to move them off a broken or drained GPU. It
// caps the number of GPUs whose runs are evicted within evictionWindow. Without it, a driver bug that reports every GPU
// as broken would empty the cluster.
type evictionLimit struct {
	maxGPUs int           // the number of GPUs allowed per window
	recent  []*gpu.Device // the GPUs with an eviction in the window, oldest first
}

const (
	evictionWindow  = 5 * time.Minute
	evictionDivisor = 4 // the limit is a quarter of all GPUs, but at least one
	// EvictionLimitMessage describes this limit to users.
	EvictionLimitMessage = "evictions are limited to 25% of GPUs every 5m"
)

// newEvictionLimit returns the limit as of the given time, based on the evictions that are recorded on the devices.
func newEvictionLimit(in memdb.Reader, at time.Time) *evictionLimit {
	l := &evictionLimit{}
	total := 0
	for d := range devices.Scan(in, "id") {
		// Don't count MIG slices, GPUs that were removed from their node, or GPUs that no admin has accepted yet.
		if d.Parent == "" && !d.LeftHost && !d.Unaccepted {
			total++
		}
		if !d.EvictedAt.IsZero() && at.Sub(d.EvictedAt) < evictionWindow {
			l.recent = append(l.recent, d)
		}
	}

	slices.SortStableFunc(l.recent, func(a, b *gpu.Device) int { return a.EvictedAt.Compare(b.EvictedAt) })
	l.maxGPUs = max(1, total/evictionDivisor)
	return l
}

// allowedAt returns the earliest time at which the runs on these GPUs may be evicted, or the zero time if that's
// allowed now. If the window has no evictions, any number of GPUs is allowed at once, because a run with more GPUs than
// the limit could otherwise never move.
func (l *evictionLimit) allowedAt(gpus []*gpu.Device) time.Time {
	added := 0 // the GPUs that don't count toward the limit yet
	for _, d := range gpus {
		if !slices.ContainsFunc(l.recent, isSameDevice(d)) {
			added++
		}
	}

	excess := len(l.recent) + added - l.maxGPUs
	if len(l.recent) == 0 || added == 0 || excess <= 0 {
		return time.Time{}
	}

	// Wait until enough of the oldest evictions have left the window.
	mustExpire := min(excess, len(l.recent))
	return l.recent[mustExpire-1].EvictedAt.Add(evictionWindow)
}

// emptiedGPUs returns every GPU that would lose a run if these runs were stopped. Stopping one run of a multi-node job
// (a gang) stops them all, so all of that job's GPUs are included. A MIG slice counts as its GPU.
func emptiedGPUs(in memdb.Reader, stopped ...*model.Run) (gpus []*gpu.Device) {
	for _, run := range stopped {
		inst := instances.Get(in, "id", run.Instance)
		for _, rank := range gangRanks(in, inst) {
			r := runs.Get(in, "id", rank.Run)
			if !r.Phase.IsActive() {
				continue
			}

			for _, a := range r.Devices {
				d := devices.Get(in, "id", a.UUID)
				if parent := devices.Get(in, "id", d.Parent); parent != nil {
					d = parent
				}
				if !slices.Contains(gpus, d) {
					gpus = append(gpus, d)
				}
			}
		}
	}
	return gpus
}

// markEmptied records an eviction on each GPU, so that it counts toward the evictionLimit.
func (t deviceRules) markEmptied(gpus []*gpu.Device) {
	for _, d := range gpus {
		updated := *d
		updated.EvictedAt = t.at
		t.put(&updated)
	}
}

// isSameDevice returns a predicate that matches any copy of d.
func isSameDevice(d *gpu.Device) func(*gpu.Device) bool {
	return func(o *gpu.Device) bool { return o.UUID == d.UUID }
}

// count adds an eviction on each GPU to this in-memory limit, so that later calls to allowedAt take it into account.
// Unlike markEmptied, it doesn't change the state.
func (l *evictionLimit) count(gpus []*gpu.Device, at time.Time) {
	for _, d := range gpus {
		evicted := *d
		evicted.EvictedAt = at
		l.recent = slices.DeleteFunc(l.recent, isSameDevice(d))
		l.recent = append(l.recent, &evicted)
	}
}
