package state

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// OutputScan finds the commands that the leader has to propose for the backups of outputs. The zero value is ready for All.
type OutputScan struct {
	scanned View
	stores  string // at the latest call of All; see describeStores
	// unsettled has the outputs that lacked a complete backup in scanned, or whose backups had to change.
	unsettled []model.Output
}

// All reads all outputs, and so all ended jobs.
func (s *OutputScan) All(v View, now time.Time) []Command {
	s.stores = describeStores(v, now)
	return s.scan(v, now, outputsOf(v, runs.Scan(v, "held"), volumes.Scan(v, "id"), v.OutputBackups()))
}

// Changed reads only the outputs that were unsettled at the previous scan, or were written since. All must have been called before.
func (s *OutputScan) Changed(v View, now time.Time) []Command {
	return s.scan(v, now, slices.Values(s.unsettled),
		outputsOf(v, runs.WrittenSince(v, s.scanned), volumes.WrittenSince(v, s.scanned), outputBackups.WrittenSince(v, s.scanned)))
}

// HaveStoresChanged reports whether Changed may miss outputs, for example those on a node that is drained since the latest All.
func (s *OutputScan) HaveStoresChanged(v View, now time.Time) bool {
	return s.stores != describeStores(v, now)
}

// describeStores returns a text that changes when settled outputs may need new backups because of the nodes or the bucket.
func describeStores(v View, now time.Time) string {
	var b strings.Builder
	targets := targetsByRoom(v)
	if len(targets) > 1 { // each output has a backup node that isn't its own node
		targets = []string{"several"}
	}
	fmt.Fprintln(&b, backupSettings(v).Interval(), cmp.Or(backupSettings(v).Bucket, &model.Bucket{}).URL, targets)
	for n := range v.Nodes() {
		fmt.Fprintln(&b, n.ID, n.Reachable, n.DrainsVolumes, n.FencedAt.IsZero(), isAwayTooLong(v, n, now))
	}
	return b.String()
}

func (s *OutputScan) scan(v View, now time.Time, lists ...iter.Seq[model.Output]) []Command {
	var outputs []model.Output
	if v.CanStoreBackups() || memdb.First(v.OutputBackups()) != nil {
		outputs = slices.Collect(eachOnce(lists...))
	}
	planner, due := newOutputPlanner(v, now), &UpdateOutputBackups{}
	s.scanned = v
	s.unsettled = slices.DeleteFunc(outputs, func(o model.Output) bool {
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

// isSettled reports whether an output has all the backups that it can have. source may be nil.
func (p *outputPlanner) isSettled(o model.Output, source *OutputSource) bool {
	if source == nil {
		return !hasOutputBackup(p.in, o)
	}
	next, unfinished := p.findMissingBackup(o, source)
	return next == nil && unfinished == nil && (hasOutputBackup(p.in, o) || source.IsReadable || source.isAway)
}
