package fit

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
)

// A reservation keeps GPUs for its holder (a user or a workspace) during a period, and the runs of others on these GPUs
// are stopped at its start. The choice of the GPUs is greedy: host by host, and on each host stop by stop, so that little
// work is lost.

// ChooseGPUs returns the UUIDs of count GPUs for a reservation, or of all GPUs if the hosts have fewer. ChooseGPUs
// takes as few hosts as possible, and then the GPUs with the lowest cost (choiceCost).
func ChooseGPUs(r *model.Reservation, nodes []FreeNode, count int, now time.Time) (uuids []string) {
	var stopped stops
	for nodes = slices.Clone(nodes); len(uuids) < count && len(nodes) > 0; {
		best := 0
		bestChoice := choice{}
		for i := range nodes {
			n := min(count-len(uuids), len(nodes[i].GPUs))
			if n < len(bestChoice.uuids) {
				continue
			}
			if c := nodes[i].choose(r, n, stopped, now); n > len(bestChoice.uuids) || c.cost.compare(bestChoice.cost) < 0 {
				best = i
				bestChoice = c
			}
		}
		uuids, stopped, nodes = append(uuids, bestChoice.uuids...), stopped.with(bestChoice.stops), slices.Delete(nodes, best, best+1)
	}
	return uuids
}

// PreferGPUs returns the hosts with only the preferred GPUs, or the unchanged hosts if fewer than count of these GPUs are free.
func PreferGPUs(nodes []FreeNode, preferred []string, count int) []FreeNode {
	var narrowed []FreeNode
	for _, h := range nodes {
		h.GPUs = slices.DeleteFunc(slices.Clone(h.GPUs), func(g FreeGPU) bool { return !slices.Contains(preferred, g.UUID) })
		count -= len(h.GPUs)
		if len(h.GPUs) > 0 {
			narrowed = append(narrowed, h)
		}
	}

	if count > 0 {
		return nodes
	}
	return narrowed
}

// FreeNode is a node with GPUs that a reservation could get.
type FreeNode struct {
	Calendar                 // without the reservation
	GPUs     []FreeGPU       // usable, of the right type, and in no reservation at the same time
	IsAway   bool            // the node has just become unreachable or not ready
	Stops    map[string]Stop // by the id of each run of the calendar
}

// Stop is the stop of a run, or of a whole gang. The ranks of a gang have equal values.
type Stop struct {
	ID       string // of the run or the gang
	LostWork int64  // see model.Run.LostWork
}

// stops is a set.
type stops []Stop

func (s stops) without(other stops) stops {
	return slices.DeleteFunc(slices.Clone(s), func(stop Stop) bool { return slices.Contains(other, stop) })
}

func (s stops) with(other stops) stops { return slices.Concat(s, other.without(s)) }

func (s stops) lostWork() (sum int64) {
	for _, stop := range s {
		sum += stop.LostWork
	}
	return sum
}

// FreeGPU is a GPU, with the cores and the memory that go with the GPU.
type FreeGPU struct {
	UUID    string
	Portion Capacity
}

// choiceCost says how good a choice of GPUs is. Earlier fields count more.
type choiceCost struct {
	away     bool
	lostWork int64         // of the runs of other users that would be stopped
	taken    int           // GPUs that runs of the holder would still use at the start
	added    int           // GPUs that the reservation doesn't have yet
	idle     time.Duration // total time before the start in which the GPUs are free, but only for runs that end in time
}

func (c choiceCost) compare(o choiceCost) int {
	return cmp.Or(compareBools(c.away, o.away), cmp.Compare(c.lostWork, o.lostWork),
		cmp.Compare(c.taken, o.taken), cmp.Compare(c.added, o.added), cmp.Compare(c.idle, o.idle))
}

func (c choiceCost) plus(o choiceCost) choiceCost {
	return choiceCost{c.away, c.lostWork + o.lostWork, c.taken + o.taken, c.added + o.added, c.idle + o.idle}
}

// gpuOption is a GPU with the cost of its choice.
type gpuOption struct {
	FreeGPU
	inTheWay stops      // of the runs of other users that would use the GPU at the start
	cost     choiceCost // without these runs
}

// choice has the chosen GPUs of one host, and the further stops that they need.
type choice struct {
	uuids []string
	stops stops
	cost  choiceCost
}

// choose returns n GPUs of the host. The stops that the GPUs of other hosts need already cost nothing more.
func (h *FreeNode) choose(r *model.Reservation, n int, stopped stops, now time.Time) (c choice) {
	var options []gpuOption
	for _, g := range h.GPUs {
		options = append(options, h.newOption(r, g, now))
	}

	slices.SortStableFunc(options, func(a, b gpuOption) int {
		return cmp.Or(compareBools(len(a.inTheWay) > 0, len(b.inTheWay) > 0), a.cost.compare(b.cost))
	})

	node := &model.ReservedHost{}
	for _, o := range freedBy(options, chooseStops(options, stopped, n))[:n] {
		c.cost = c.cost.plus(o.cost)
		node.GPUs = append(node.GPUs, o.UUID)
		node.CPUMilli += o.Portion.CPUMilli
		node.MemoryMiB += o.Portion.MemoryMiB
	}

	with := h.Calendar
	with.Bookings = append(slices.Clone(with.Bookings), Booking{r, node})
	SortBookings(with.Bookings)

	// The reserved cores and memory can need further stops.
	c.uuids, c.stops = node.GPUs, h.stopsFor(&with, now).without(h.stopsFor(&h.Calendar, now)).without(stopped)
	c.cost.away, c.cost.lostWork = h.IsAway, c.stops.lostWork()
	return c
}

// stopsFor returns the stops that the reservations of a calendar of the host need.
func (h *FreeNode) stopsFor(c *Calendar, now time.Time) (all stops) {
	for _, d := range c.Displacements(now) {
		all = all.with(stops{h.Stops[d.Run]})
	}
	return all
}

// SortBookings puts the earliest start first.
func SortBookings(all []Booking) {
	slices.SortStableFunc(all, func(a, b Booking) int { return a.From.Compare(b.From) })
}

func (h *FreeNode) newOption(r *model.Reservation, g FreeGPU, now time.Time) gpuOption {
	o := gpuOption{FreeGPU: g}
	start := latest(r.From, now)
	busyUntil := now
	for _, run := range h.Runs {
		switch {
		case !slices.Contains(run.GPUs, g.UUID):
		case run.isStoppedBy(start):
			busyUntil = latest(busyUntil, run.StopsAt)
		case !run.livesAt(start, now):
			busyUntil = latest(busyUntil, run.End)
		case r.IsHeldBy(run.Workspace, run.User):
			o.cost.taken = 1
			busyUntil = start
		default:
			o.inTheWay = o.inTheWay.with(stops{h.Stops[run.Run]})
			busyUntil = start
		}
	}

	for _, b := range h.Bookings { // before another reservation, the GPU takes only runs with an end anyway
		if slices.Contains(b.Host.GPUs, g.UUID) {
			busyUntil = latest(busyUntil, b.Until)
		}
	}

	o.cost.idle = max(0, start.Sub(busyUntil))
	if !slices.ContainsFunc(r.Hosts, func(node model.ReservedHost) bool { return slices.Contains(node.GPUs, g.UUID) }) {
		o.cost.added = 1
	}
	return o
}

// freedBy returns the GPUs that are free after some stops.
func freedBy(options []gpuOption, stopped stops) []gpuOption {
	return slices.DeleteFunc(slices.Clone(options), func(o gpuOption) bool {
		return slices.ContainsFunc(o.inTheWay, func(stop Stop) bool { return !slices.Contains(stopped, stop) })
	})
}

// chooseStops adds stops until n GPUs are free. Then it takes back the stops that later ones have made needless, the
// most expensive first.
func chooseStops(options []gpuOption, earlier stops, n int) stops {
	all := earlier
	for len(freedBy(options, all)) < n {
		all = all.with(findNextStops(options, all, n))
	}

	added := all.without(earlier)
	slices.SortStableFunc(added, func(a, b Stop) int { return cmp.Compare(b.LostWork, a.LostWork) })
	for _, stop := range added {
		if rest := all.without(stops{stop}); len(freedBy(options, rest)) >= n {
			all = rest
		}
	}
	return all
}

// findNextStops returns the further stops for one GPU that lose the least work for each of the n needed GPUs that they
// free. Of equal stops, those that free the most GPUs win, so that few people are disturbed.
func findNextStops(options []gpuOption, stopped stops, n int) (best stops) {
	free := len(freedBy(options, stopped))
	bestFreed := int64(0)
	for i := range options {
		next := options[i].inTheWay.without(stopped)
		if len(next) == 0 {
			continue
		}

		freed := int64(min(len(freedBy(options, stopped.with(next))), n) - free)
		byWorkPerGPU := cmp.Compare(next.lostWork()*bestFreed, best.lostWork()*freed) // two fractions, cross-multiplied
		if best == nil || cmp.Or(byWorkPerGPU, cmp.Compare(bestFreed, freed)) < 0 {
			best = next
			bestFreed = freed
		}
	}
	return best
}
