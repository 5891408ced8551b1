package fit

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
)

// A reservation keeps GPUs for its holder (a user or a workspace) during a period, and the runs of others on these GPUs
// are stopped at its start. The choice of the GPUs is greedy: host by host, and on each host GPU by GPU, so that few
// runs are stopped.

// ChooseGPUs returns the UUIDs of count GPUs for a reservation, or of all GPUs if the hosts have fewer. ChooseGPUs
// takes as few hosts as possible, and then the GPUs with the lowest cost (choiceCost).
func ChooseGPUs(r *model.Reservation, hosts []FreeHost, count int, now time.Time) (uuids []string) {
	for hosts = slices.Clone(hosts); len(uuids) < count && len(hosts) > 0; {
		best, bestCost, bestGPUs := 0, choiceCost{}, []string(nil)
		for i := range hosts {
			n := min(count-len(uuids), len(hosts[i].GPUs))
			if n < len(bestGPUs) {
				continue
			}
			if gpus, cost := hosts[i].choose(r, n, now); n > len(bestGPUs) || cost.compare(bestCost) < 0 {
				best, bestCost, bestGPUs = i, cost, gpus
			}
		}
		uuids, hosts = append(uuids, bestGPUs...), slices.Delete(hosts, best, best+1)
	}
	return uuids
}

// PreferGPUs returns the hosts with only the preferred GPUs, or the unchanged hosts if fewer than count of these GPUs are free.
func PreferGPUs(hosts []FreeHost, preferred []string, count int) []FreeHost {
	var narrowed []FreeHost
	for _, h := range hosts {
		h.GPUs = slices.DeleteFunc(slices.Clone(h.GPUs), func(g FreeGPU) bool { return !slices.Contains(preferred, g.UUID) })
		count -= len(h.GPUs)
		if len(h.GPUs) > 0 {
			narrowed = append(narrowed, h)
		}
	}
	if count > 0 {
		return hosts
	}
	return narrowed
}

// FreeHost is a node with GPUs that a reservation could get.
type FreeHost struct {
	Calendar           // without the reservation
	GPUs     []FreeGPU // usable, of the right type, and in no reservation at the same time
	IsAway   bool      // the node has just become unreachable or not ready
}

// FreeGPU is a GPU, with the cores and the memory that go with the GPU.
type FreeGPU struct {
	UUID  string
	Share Capacity
}

// choiceCost says how good a choice of GPUs is. Earlier fields count more.
type choiceCost struct {
	isAway    bool
	displaced int           // runs of other users that would be stopped
	taken     int           // GPUs that runs of the holder would still use at the start
	added     int           // GPUs that the reservation doesn't have yet
	idle      time.Duration // total time before the start in which the GPUs are free, but only for runs that end in time
}

func (c choiceCost) compare(o choiceCost) int {
	return cmp.Or(compareBools(c.isAway, o.isAway), cmp.Compare(c.displaced, o.displaced),
		cmp.Compare(c.taken, o.taken), cmp.Compare(c.added, o.added), cmp.Compare(c.idle, o.idle))
}

func (c choiceCost) plus(o choiceCost) choiceCost {
	return choiceCost{c.isAway, c.displaced + o.displaced, c.taken + o.taken, c.added + o.added, c.idle + o.idle}
}

// gpuOption is a GPU with the cost of its choice.
type gpuOption struct {
	FreeGPU
	inTheWay []string   // ids of the runs of other users that would use the GPU at the start
	cost     choiceCost // without these runs
}

// choose returns n GPUs of the host, and their cost.
func (h *FreeHost) choose(r *model.Reservation, n int, now time.Time) (uuids []string, cost choiceCost) {
	var options []gpuOption
	for _, g := range h.GPUs {
		options = append(options, h.newOption(r, g, now))
	}
	slices.SortStableFunc(options, func(a, b gpuOption) int { return a.cost.compare(b.cost) })
	host, stopped := &model.ReservedHost{}, []string(nil)
	for len(host.GPUs) < n {
		i := findNextGPU(options, stopped, n-len(host.GPUs))
		o := options[i]
		options = slices.Delete(options, i, i+1)
		stopped = append(stopped, o.inTheWay...)
		cost = cost.plus(o.cost)
		host.GPUs = append(host.GPUs, o.UUID)
		host.CPUMilli += o.Share.CPUMilli
		host.MemoryMiB += o.Share.MemoryMiB
	}
	with := h.Calendar
	with.Bookings = append(slices.Clone(with.Bookings), Booking{r, host})
	SortBookings(with.Bookings)
	cost.isAway, cost.displaced = h.IsAway, len(with.Displacements(now))-len(h.Displacements(now))
	return host.GPUs, cost
}

// SortBookings puts the earliest start first.
func SortBookings(all []Booking) {
	slices.SortStableFunc(all, func(a, b Booking) int { return a.From.Compare(b.From) })
}

func (h *FreeHost) newOption(r *model.Reservation, g FreeGPU, now time.Time) gpuOption {
	o, start, busyUntil := gpuOption{FreeGPU: g}, latest(r.From, now), now
	for _, run := range h.Runs {
		switch {
		case !slices.Contains(run.GPUs, g.UUID):
		case run.isStoppedBy(start):
			busyUntil = latest(busyUntil, run.StopsAt)
		case !run.livesAt(start, now):
			busyUntil = latest(busyUntil, run.End)
		case r.IsHeldBy(run.Workspace, run.User):
			o.cost.taken, busyUntil = 1, start
		default:
			o.inTheWay, busyUntil = append(o.inTheWay, run.Run), start
		}
	}
	for _, b := range h.Bookings { // before another reservation, the GPU takes only runs with an end anyway
		if slices.Contains(b.Host.GPUs, g.UUID) {
			busyUntil = latest(busyUntil, b.Until)
		}
	}
	o.cost.idle = max(0, start.Sub(busyUntil))
	if !slices.ContainsFunc(r.Hosts, func(host model.ReservedHost) bool { return slices.Contains(host.GPUs, g.UUID) }) {
		o.cost.added = 1
	}
	return o
}

// findNextGPU returns the index of the first GPU that stops no further run. If there is none, the result is the GPU
// that frees the most needed GPUs for each stopped run. Of equal GPUs, the GPU that frees the fewest GPUs in total
// wins.
func findNextGPU(options []gpuOption, stopped []string, needed int) (best int) {
	bestRuns, bestFreed := 1, 0
	for i := range options {
		runs := slices.DeleteFunc(slices.Clone(options[i].inTheWay), func(run string) bool { return slices.Contains(stopped, run) })
		if len(runs) == 0 {
			return i
		}
		freed := 0
		for j := range options {
			if !slices.ContainsFunc(options[j].inTheWay, func(run string) bool { return !slices.Contains(stopped, run) && !slices.Contains(runs, run) }) {
				freed++
			}
		}
		byFreedPerRun := cmp.Compare(min(freed, needed)*bestRuns, min(bestFreed, needed)*len(runs)) // two fractions, cross-multiplied
		if cmp.Or(byFreedPerRun, cmp.Compare(bestFreed, freed)) > 0 {
			best, bestRuns, bestFreed = i, len(runs), freed
		}
	}
	return best
}
