package state

import (
	"cmp"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// evictionLimit bounds the number of GPUs whose runs are evicted (stopped, to start again on other GPUs) within
// evictionWindow. A bug of a driver that reports all GPUs as broken can't empty a cluster.
type evictionLimit struct {
	most   int
	recent []*gpu.Device // GPUs with an eviction within the window, the earliest first
}

const (
	evictionWindow  = 5 * time.Minute
	evictionDivisor = 4 // a quarter of the GPUs, at least one
	// EvictionLimitMessage describes this limit to users.
	EvictionLimitMessage = "evictions are limited to 25% of GPUs every 5m"
)

func newEvictionLimit(in memdb.Reader, at time.Time) *evictionLimit {
	l := &evictionLimit{}
	total := 0
	for d := range devices.Scan(in, "id") {
		// Not counted: MIG slices, GPUs that were taken out of their host, and new GPUs that no cluster admin has
		// accepted.
		if d.Parent == "" && !d.LeftHost && !d.Unaccepted {
			total++
		}
		if !d.EvictedAt.IsZero() && at.Sub(d.EvictedAt) < evictionWindow {
			l.recent = append(l.recent, d)
		}
	}

	slices.SortStableFunc(l.recent, func(a, b *gpu.Device) int { return a.EvictedAt.Compare(b.EvictedAt) })
	l.most = max(1, total/evictionDivisor)
	return l
}

// allowedAt returns from when on the runs of some GPUs may be evicted; zero: now. If there was no eviction within the
// window, the runs of any number of GPUs may be evicted together: otherwise a run with many GPUs could never move.
func (l *evictionLimit) allowedAt(gpus []*gpu.Device) time.Time {
	added := memdb.Count(slices.Values(gpus), func(d *gpu.Device) bool { return !slices.ContainsFunc(l.recent, isSameDevice(d)) })
	excess := len(l.recent) + added - l.most
	if len(l.recent) == 0 || added == 0 || excess <= 0 {
		return time.Time{}
	}
	// Wait until enough of the oldest evictions have left the window.
	return l.recent[min(excess, len(l.recent))-1].EvictedAt.Add(evictionWindow)
}

// emptiedGPUs returns all GPUs that lose a run if some runs are stopped, with the GPUs of the runs' gangs. For a MIG
// slice it returns the GPU.
func emptiedGPUs(in memdb.Reader, stopped ...*model.Run) (gpus []*gpu.Device) {
	for _, run := range stopped {
		for _, rank := range gangRanks(in, instances.Get(in, "id", run.Instance)) {
			r := runs.Get(in, "id", rank.Run)
			if !r.Phase.IsActive() {
				continue
			}

			for _, a := range r.Devices {
				d := devices.Get(in, "id", a.UUID)
				d = cmp.Or(devices.Get(in, "id", d.Parent), d)
				if !slices.Contains(gpus, d) {
					gpus = append(gpus, d)
				}
			}
		}
	}
	return gpus
}

// markEmptied makes GPUs count for evictionLimit from now on.
func (t deviceRules) markEmptied(gpus []*gpu.Device) {
	for _, d := range gpus {
		n := *d
		n.EvictedAt = t.at
		t.put(&n)
	}
}

func isSameDevice(d *gpu.Device) func(*gpu.Device) bool {
	return func(o *gpu.Device) bool { return o.UUID == d.UUID }
}

// count records in l that the runs of these GPUs are evicted at the given time. It doesn't change the state.
func (l *evictionLimit) count(gpus []*gpu.Device, at time.Time) {
	for _, d := range gpus {
		n := *d
		n.EvictedAt = at
		l.recent = slices.DeleteFunc(l.recent, isSameDevice(d))
		l.recent = append(l.recent, &n)
	}
}
