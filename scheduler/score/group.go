package score

import (
	"slices"

	"berth/state/fit"
)

// hostGroups puts similar hosts together, so that the time of a choice depends on the number
// of groups. A large cluster has few groups: there are few sizes of hosts and of runs.
type hostGroups struct {
	all     []*hostGroup
	byClass map[hostClass]*hostGroup
	byHost  []*hostGroup // nil: the host takes no new runs
	changed []int        // hosts that may be in the wrong group
}

// hostClass has the properties that all hosts of a group have in common. Apart from storage, a run fits on all of these
// hosts or on none, and has the same cost (see Scorer.cost) on each.
type hostClass struct {
	summary
	allowsSharing bool
	// uniqueHost is the host's index plus 1 if the summary isn't enough to tell which runs fit, as with MIG slices or
	// mixed GPUs. Such a host forms a group alone. uniqueHost is 0 for all other hosts.
	uniqueHost int
}

type hostGroup struct {
	hostClass
	index      int   // in hostGroups.all
	hosts      []int // in ascending order
	value      float64
	valueRound uint32 // Scorer.priceRound at which value was computed
	costs      []cachedCost
}

// cachedCost is the cost of a shape (a kind of request) on a host of a group.
type cachedCost struct {
	shapeID uint32
	round   uint32 // Scorer.priceRound at which cost was computed; 0: not computed
	cost    float64
}

// cachedCostsPerGroup is the number of shapes for which a group caches costs.
const cachedCostsPerGroup = 64

func (g *hostGroup) cachedCost(shapeID uint32) *cachedCost {
	if g.costs == nil {
		g.costs = make([]cachedCost, cachedCostsPerGroup)
	}
	c := &g.costs[shapeID%cachedCostsPerGroup]
	if c.shapeID != shapeID {
		*c = cachedCost{shapeID: shapeID}
	}
	return c
}

// updateGroups puts all hosts into groups on the first call, later only changed hosts.
func (s *Scorer) updateGroups(hosts Hosts) {
	g := &s.groups
	if len(g.byHost) != hosts.Len() {
		*g = hostGroups{byClass: map[hostClass]*hostGroup{}, byHost: make([]*hostGroup, hosts.Len())}
		for i := range hosts.Len() {
			g.add(i, s.classOf(hosts, i))
		}
	}

	for _, i := range g.changed {
		g.remove(i)
		g.add(i, s.classOf(hosts, i))
	}
	g.changed = g.changed[:0]
}

// MarkChanged must be called after each change of a host.
func (s *Scorer) MarkChanged(host int) {
	if s.groups.byHost != nil {
		s.groups.changed = append(s.groups.changed, host)
	}
}

// ResetHosts must be called when hosts have joined or left, or have moved to other positions.
func (s *Scorer) ResetHosts() { s.groups = hostGroups{} }

func (g *hostGroups) add(host int, class *hostClass) {
	if class == nil {
		return
	}
	group := g.byClass[*class]
	if group == nil {
		group = &hostGroup{hostClass: *class, index: len(g.all)}
		g.byClass[*class] = group
		g.all = append(g.all, group)
	}
	i, _ := slices.BinarySearch(group.hosts, host)
	group.hosts, g.byHost[host] = slices.Insert(group.hosts, i, host), group
}

func (g *hostGroups) remove(host int) {
	group := g.byHost[host]
	if group == nil {
		return
	}

	g.byHost[host] = nil
	i, _ := slices.BinarySearch(group.hosts, host)
	group.hosts = slices.Delete(group.hosts, i, i+1)
	if len(group.hosts) > 0 {
		return
	}

	last := g.all[len(g.all)-1]
	g.all[group.index] = last
	last.index = group.index
	g.all = g.all[:len(g.all)-1]
	delete(g.byClass, group.hostClass)
}

// classOf returns the class of a host; nil: the host takes no new runs.
func (s *Scorer) classOf(hosts Hosts, host int) *hostClass {
	h, ok := hosts.Describe(host)
	if !ok {
		return nil
	}

	class := &hostClass{summary: s.summarize(&h), allowsSharing: h.AllowsSharing}
	held := 0
	for i := range h.Devices {
		d := &h.Devices[i]
		if d.HeldMilli > 0 {
			held++
		}
		if d.Info.Parent != "" || fit.HardwareOf(&d.Info.Info) != fit.HardwareOf(&h.Devices[0].Info.Info) {
			class.uniqueHost = host + 1
		}
	}

	// A summary describes at most maxPartlyFree partly used GPUs, and can't tell more than maxKinds kinds of GPUs apart.
	if held > maxPartlyFree || class.kind == maxKinds-1 {
		class.uniqueHost = host + 1
	}
	return class
}

// mayFit reports whether a shape fits on the hosts of a group, storage aside. For a unique
// host, it is always true.
func (g *hostGroup) mayFit(p *shape) bool {
	return g.uniqueHost > 0 || g.fits(p) && (g.allowsSharing || p.wantsWholeGPUs())
}

// EqualHosts returns the hosts on which a run costs the same as on the given host, in ascending order. The caller
// must not change the result.
func (s *Scorer) EqualHosts(host int) []int {
	if s.groups.byHost == nil || s.groups.byHost[host] == nil {
		return nil
	}
	return s.groups.byHost[host].hosts
}

// firstFitting returns the first host of a group on which the run fits; -1: there is none.
func (g *hostGroup) firstFitting(hosts Hosts) int {
	for _, host := range g.hosts {
		if hosts.Fits(host) {
			return host
		}
	}
	return -1
}
