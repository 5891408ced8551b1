package fit

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
)

// A reservation sets aside GPUs for a user or workspace (its holder) during a time window. Other people's runs on those
// GPUs are stopped when it starts. This file chooses the GPUs so that little work is lost. The choice is greedy: one
// node at a time, and on each node, one stopped run at a time.
//
// A stop is the act of stopping one run, or all the runs (ranks) of a multi-container job (a gang).

// ChooseGPUs returns the UUIDs of count GPUs for a reservation, or of all the GPUs if the nodes have fewer. It uses as
// few nodes as possible, and then prefers the GPUs with the lowest choiceCost.
func ChooseGPUs(r *model.Reservation, nodes []FreeNode, count int, now time.Time) (uuids []string) {
	var stopped stops
	nodes = slices.Clone(nodes)
	for len(uuids) < count && len(nodes) > 0 {
		// Find the node that provides the most of the missing GPUs, at the lowest cost.
		var best choice
		bestNode := 0
		for i := range nodes {
			provided := min(count-len(uuids), len(nodes[i].GPUs))
			if provided < len(best.uuids) {
				continue // fewer GPUs lose, whatever they cost
			}

			c := nodes[i].choose(r, provided, stopped, now)
			if provided > len(best.uuids) || c.cost.compare(best.cost) < 0 {
				best = c
				bestNode = i
			}
		}

		uuids = append(uuids, best.uuids...)
		stopped = stopped.with(best.stops)
		nodes = slices.Delete(nodes, bestNode, bestNode+1)
	}
	return uuids
}

// PreferGPUs narrows nodes down to the preferred GPUs. If fewer than count of those are free, it returns nodes
// unchanged.
func PreferGPUs(nodes []FreeNode, preferred []string, count int) []FreeNode {
	notPreferred := func(g FreeGPU) bool { return !slices.Contains(preferred, g.UUID) }

	var narrowed []FreeNode
	found := 0
	for _, node := range nodes {
		node.GPUs = slices.DeleteFunc(slices.Clone(node.GPUs), notPreferred)
		found += len(node.GPUs)
		if len(node.GPUs) > 0 {
			narrowed = append(narrowed, node)
		}
	}

	if found < count {
		return nodes
	}
	return narrowed
}

// FreeNode is a node with GPUs that a reservation could get.
type FreeNode struct {
	Calendar                 // the node's runs and other reservations
	GPUs     []FreeGPU       // usable, of the right type, and not otherwise reserved at that time
	IsAway   bool            // whether the node has just become unreachable or not ready
	Stops    map[string]Stop // what it takes to stop each run in the calendar, keyed by run ID
}

// Stop describes stopping a run, or a whole gang. All ranks of a gang have the same Stop.
type Stop struct {
	ID       string // the run's or gang's ID
	LostWork int64  // the work that would be lost, as defined by model.Run.LostWork
}

// stops is a set of Stop values. Its methods return new sets.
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

// FreeGPU is a GPU, together with the CPU and memory that come with it.
type FreeGPU struct {
	UUID    string
	Portion Capacity
}

// choiceCost says how undesirable a choice of GPUs is. Earlier fields take precedence over later ones.
type choiceCost struct {
	nodeAway bool          // whether the node is unreachable or not ready
	lostWork int64         // work lost by stopping other users' runs
	busyGPUs int           // GPUs that the holder's own runs would still be using at the start
	newGPUs  int           // GPUs that the reservation doesn't have yet
	idle     time.Duration // total time before the start in which the GPUs may sit idle, since only short runs fit
}

func (c choiceCost) compare(o choiceCost) int {
	return cmp.Or(
		compareBools(c.nodeAway, o.nodeAway),
		cmp.Compare(c.lostWork, o.lostWork),
		cmp.Compare(c.busyGPUs, o.busyGPUs),
		cmp.Compare(c.newGPUs, o.newGPUs),
		cmp.Compare(c.idle, o.idle),
	)
}

// plus adds up the costs of GPUs on the same node. It keeps c's nodeAway.
func (c choiceCost) plus(o choiceCost) choiceCost {
	c.lostWork += o.lostWork
	c.busyGPUs += o.busyGPUs
	c.newGPUs += o.newGPUs
	c.idle += o.idle
	return c
}

// gpuOption is a GPU and what it would cost to choose it.
type gpuOption struct {
	FreeGPU
	inTheWay stops      // the stops needed to clear other users' runs off the GPU by the reservation's start
	cost     choiceCost // doesn't include those stops
}

// choice is the GPUs chosen on one node, and the additional stops that they require.
type choice struct {
	uuids []string
	stops stops
	cost  choiceCost
}

// choose picks count of the node's GPUs for the reservation r. stopped holds the stops that are already required for
// the GPUs chosen on other nodes. Those stops cost nothing extra here.
func (n *FreeNode) choose(r *model.Reservation, count int, stopped stops, now time.Time) (c choice) {
	// Sort the GPUs from best to worst. Those that need no stops come first.
	var options []gpuOption
	for _, g := range n.GPUs {
		options = append(options, n.newOption(r, g, now))
	}
	slices.SortStableFunc(options, func(a, b gpuOption) int {
		return cmp.Or(compareBools(len(a.inTheWay) > 0, len(b.inTheWay) > 0), a.cost.compare(b.cost))
	})

	// Stop as little work as possible, and take the best of the GPUs that this leaves free.
	free := freedBy(options, chooseStops(options, stopped, count))
	reserved := &model.ReservedHost{}
	for _, o := range free[:count] {
		c.cost = c.cost.plus(o.cost)
		reserved.GPUs = append(reserved.GPUs, o.UUID)
		reserved.CPUMilli += o.Portion.CPUMilli
		reserved.MemoryMiB += o.Portion.MemoryMiB
	}

	c.uuids = reserved.GPUs
	c.stops = n.stopsAddedBy(Booking{Reservation: r, Host: reserved}, now).without(stopped)
	c.cost.nodeAway = n.IsAway
	c.cost.lostWork = c.stops.lostWork()
	return c
}

// stopsAddedBy returns the stops that adding b to the node's calendar would cause. Those aren't limited to the runs on
// b's GPUs, because the CPU and memory that b reserves can displace other runs too.
func (n *FreeNode) stopsAddedBy(b Booking, now time.Time) stops {
	booked := n.Calendar
	booked.Bookings = append(slices.Clone(booked.Bookings), b)
	SortBookings(booked.Bookings)

	stopsAfter := n.stopsFor(&booked, now)
	stopsBefore := n.stopsFor(&n.Calendar, now)
	return stopsAfter.without(stopsBefore)
}

// stopsFor returns the stops that the reservations in c would require on this node.
func (n *FreeNode) stopsFor(c *Calendar, now time.Time) (required stops) {
	for _, d := range c.Displacements(now) {
		required = required.with(stops{n.Stops[d.Run]})
	}
	return required
}

// SortBookings sorts bookings by start time.
func SortBookings(bookings []Booking) {
	slices.SortStableFunc(bookings, func(a, b Booking) int { return a.From.Compare(b.From) })
}

// newOption works out what it would cost to give g to the reservation r.
func (n *FreeNode) newOption(r *model.Reservation, g FreeGPU, now time.Time) gpuOption {
	o := gpuOption{FreeGPU: g}
	start := latest(r.From, now)

	// Look at the runs on the GPU, to find out which are in the way and how long they keep it busy.
	busyUntil := now
	for _, run := range n.Runs {
		if !slices.Contains(run.GPUs, g.UUID) {
			continue
		}

		switch {
		case run.isStoppedBy(start): // already scheduled to be stopped in time
			busyUntil = latest(busyUntil, run.StopsAt)
		case !run.runningAt(start, now): // finishes in time
			busyUntil = latest(busyUntil, run.End)
		case r.IsHeldBy(run.Workspace, run.User): // the holder's own run, which can stay
			o.cost.busyGPUs = 1
			busyUntil = start
		default: // someone else's run, which has to be stopped
			o.inTheWay = o.inTheWay.with(stops{n.Stops[run.Run]})
			busyUntil = start
		}
	}

	// Time up to the end of another reservation doesn't count as idle, since that reservation already restricts the GPU
	// to runs that finish in time.
	for _, b := range n.Bookings {
		if slices.Contains(b.Host.GPUs, g.UUID) {
			busyUntil = latest(busyUntil, b.Until)
		}
	}
	o.cost.idle = max(0, start.Sub(busyUntil))

	hasGPU := func(reserved model.ReservedHost) bool { return slices.Contains(reserved.GPUs, g.UUID) }
	if !slices.ContainsFunc(r.Nodes, hasGPU) {
		o.cost.newGPUs = 1
	}
	return o
}

// freedBy returns the GPUs that are free once the given stops have happened.
func freedBy(options []gpuOption, stopped stops) []gpuOption {
	return slices.DeleteFunc(slices.Clone(options), func(o gpuOption) bool {
		return slices.ContainsFunc(o.inTheWay, func(stop Stop) bool { return !slices.Contains(stopped, stop) })
	})
}

// chooseStops returns the earlier stops, plus enough new ones to free count GPUs.
func chooseStops(options []gpuOption, earlier stops, count int) stops {
	chosen := earlier
	for len(freedBy(options, chosen)) < count {
		chosen = chosen.with(findNextStops(options, chosen, count))
	}

	// A stop that was added later can make another added stop unnecessary. Drop the unnecessary ones, starting with the
	// most expensive.
	added := chosen.without(earlier)
	slices.SortStableFunc(added, func(a, b Stop) int { return cmp.Compare(b.LostWork, a.LostWork) })
	for _, stop := range added {
		rest := chosen.without(stops{stop})
		if len(freedBy(options, rest)) >= count {
			chosen = rest
		}
	}
	return chosen
}

// findNextStops returns the additional stops that would free at least one more GPU, choosing those that lose the least
// work per GPU freed. Only count GPUs are needed, so freeing more than that earns nothing. In a tie, the stops that
// free the most GPUs win, so that fewer people are disturbed.
func findNextStops(options []gpuOption, stopped stops, count int) (best stops) {
	free := len(freedBy(options, stopped))
	bestFreed := int64(0)
	for i := range options {
		next := options[i].inTheWay.without(stopped)
		if len(next) == 0 {
			continue
		}

		freeAfter := len(freedBy(options, stopped.with(next)))
		freed := int64(min(freeAfter, count) - free)

		// Compare the two ratios of lost work to freed GPUs by cross-multiplying.
		byWorkPerGPU := cmp.Compare(next.lostWork()*bestFreed, best.lostWork()*freed)
		better := byWorkPerGPU < 0 || (byWorkPerGPU == 0 && freed > bestFreed)
		if best == nil || better {
			best = next
			bestFreed = freed
		}
	}
	return best
}
