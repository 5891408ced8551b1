package state

import (
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// OutputScan finds the commands that the leader has to propose for the copies of outputs. The zero value is ready for All.
type OutputScan struct {
	scanned View
	// unsettled has the outputs that lacked a complete copy in scanned, or whose copies had to change.
	unsettled []model.Output
}

// All reads all outputs, and so all ended jobs.
func (s *OutputScan) All(v View, now time.Time) []Command {
	return s.scan(v, now, func(list *outputList) { list.addAll(v) })
}

// Changed reads only the outputs that were unsettled at the previous scan, or were written since. It misses what follows
// from the changes of nodes, such as a drain. All must have been called before.
func (s *OutputScan) Changed(v View, now time.Time) []Command {
	return s.scan(v, now, func(list *outputList) {
		for _, o := range s.unsettled {
			list.add(o)
		}
		list.addRows(v, runs.WrittenSince(v, s.scanned), volumes.WrittenSince(v, s.scanned), outputCopies.WrittenSince(v, s.scanned))
	})
}

func (s *OutputScan) scan(v View, now time.Time, find func(*outputList)) []Command {
	var list outputList
	if v.CanStoreCopies() || memdb.First(v.OutputCopies()) != nil {
		find(&list)
	}
	planner, due := newOutputPlanner(v, now), &UpdateOutputCopies{}
	s.scanned = v
	s.unsettled = slices.DeleteFunc(list.outputs, func(o model.Output) bool {
		source := FindOutputSource(v, o, now)
		if planner.isSettled(o, source) {
			return true
		}
		if next, obsolete := planner.plan(o, source); (next != nil || len(obsolete) > 0) && len(due.Outputs) < maxUpdatedOutputs {
			due.Outputs = append(due.Outputs, o)
		}
		return false
	})
	s.unsettled = slices.Clone(s.unsettled) // frees the memory of the whole list
	if len(due.Outputs) == 0 {
		return nil
	}
	return []Command{due}
}

// isSettled reports whether an output has all the copies that it can have. source may be nil.
func (p *outputPlanner) isSettled(o model.Output, source *OutputSource) bool {
	if source == nil {
		return !hasOutputCopy(p.in, o)
	}
	next, unfinished := p.findMissingCopy(o, source)
	return next == nil && unfinished == nil && (hasOutputCopy(p.in, o) || source.IsReadable || source.isAway)
}
