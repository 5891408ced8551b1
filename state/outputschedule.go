package state

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// Each output needs one complete copy outside of its node. The leader compares the state with this goal, so the commands
// that end runs, move volumes or remove nodes needn't know about the copies.

const (
	// maxOpenOutputs limits the open copies of one owner's logs, or results, on one node. So a large array delays nobody else.
	maxOpenOutputs    = 32
	maxUpdatedOutputs = 500 // in one command
)

// DueOutputs returns the commands that the leader has to propose for the copies of outputs.
func (v View) DueOutputs(now time.Time) []Command {
	if !v.CanStoreCopies() && memdb.First(v.OutputCopies()) == nil {
		return nil
	}
	planner, due := newOutputPlanner(v, now), &UpdateOutputCopies{}
	for _, o := range allOutputs(v) {
		if next, obsolete := planner.plan(o); next != nil || len(obsolete) > 0 {
			due.Outputs = append(due.Outputs, o)
		}
		if len(due.Outputs) == maxUpdatedOutputs {
			break
		}
	}
	if len(due.Outputs) == 0 {
		return nil
	}
	return []Command{due}
}

// outputPlanner decides about many outputs, and reads the room of the nodes only once.
type outputPlanner struct {
	in      memdb.Reader
	now     time.Time
	keepers []string
	open    map[outputQueue]int
}

type outputQueue struct {
	kind        model.OutputKind
	node, owner string
}

func newOutputPlanner(in memdb.Reader, now time.Time) *outputPlanner {
	p := &outputPlanner{in: in, now: now, keepers: keepersByRoom(in), open: map[outputQueue]int{}}
	for c := range outputCopies.Scan(in, "unfinished") {
		if s := FindOutputSource(in, c.Output, now); s != nil && c.Phase == model.CopyOpen {
			p.open[outputQueue{c.Output.Kind, s.Node, s.Owner}]++
		}
	}
	return p
}

// plan returns the copy of an output to begin now, without its id, and the copies to delete.
func (p *outputPlanner) plan(o model.Output) (next *model.OutputCopy, obsolete []*model.OutputCopy) {
	source := FindOutputSource(p.in, o, p.now)
	if source == nil {
		return nil, slices.Collect(copiesOfOutput(p.in, o))
	}
	next, unfinished := p.findMissingCopy(o, source)
	queue := outputQueue{o.Kind, source.Node, source.Owner}
	switch {
	case unfinished == nil:
	case next == nil, unfinished.Phase == model.CopyOpen && (unfinished.From != next.From || !p.isStoreUsable(unfinished.Keeper, source)):
		return nil, []*model.OutputCopy{unfinished}
	case unfinished.Phase == model.CopyOpen || p.now.Before(unfinished.Failure.RetryAt()):
		return nil, nil
	default:
		obsolete = []*model.OutputCopy{unfinished}
	}
	if next == nil || p.open[queue] >= maxOpenOutputs {
		return nil, nil
	}
	p.open[queue]++
	return next, obsolete
}

// findMissingCopy returns the copy that an output needs and can get, and its open or failed copy. Both may be nil.
func (p *outputPlanner) findMissingCopy(o model.Output, source *OutputSource) (next, unfinished *model.OutputCopy) {
	var saved *model.OutputCopy
	isReadable := source.IsReadable && copySettings(p.in).Interval() != 0
	for c := range copiesOfOutput(p.in, o) {
		switch {
		case c.Phase != model.CopyComplete:
			unfinished = c
		case c.HasData():
			saved = c
		default: // the node has nothing
			isReadable = false
		}
	}
	switch {
	case isReadable && p.needsOriginal(saved, source):
		next = &model.OutputCopy{CreatedAt: p.now}
	case saved != nil && !saved.IsDamaged && !isStoreSafe(p.in, saved.Keeper, source.Node) && isStoreReachable(p.in, saved.Keeper):
		next = &model.OutputCopy{CreatedAt: saved.CreatedAt, From: saved.ID, IsOutdated: saved.IsOutdated}
	default:
		return nil, unfinished
	}
	next.Output, next.Phase, next.Failure = o, model.CopyOpen, cmp.Or(unfinished, next).Failure
	others := slices.DeleteFunc(slices.Clone(p.keepers), func(keeper string) bool { return keeper == source.Node })
	if len(others) == 0 {
		return nil, unfinished
	}
	next.Keeper = keeperAfterFailures(others, next.Failure)
	return next, unfinished
}

// needsOriginal reports whether an output must be read from its node. saved may be nil.
func (p *outputPlanner) needsOriginal(saved *model.OutputCopy, source *OutputSource) bool {
	if saved == nil || saved.IsOutdated || saved.IsDamaged {
		return true
	}
	keeper := nodes.Get(p.in, "id", saved.Keeper)
	return keeper != nil && !keeper.Reachable &&
		(!isStoreSafe(p.in, keeper.ID, source.Node) || p.now.Sub(keeper.Since) >= copySettings(p.in).Interval())
}

func (p *outputPlanner) isStoreUsable(keeper string, source *OutputSource) bool {
	return isStoreSafe(p.in, keeper, source.Node) && isStoreReachable(p.in, keeper)
}

// OutputRoom returns how many MiB the copy of one output may take. Outputs leave half of a keeper's room to the copies of
// volumes, and each output leaves half of the rest to later outputs.
func OutputRoom(in memdb.Reader, keeper string) int64 {
	room := CopyRoom(in, keeper)
	if node := nodes.Get(in, "id", keeper); node != nil {
		room = min(room, node.Facts.StorageMiB*keeperPercent/100/2-keptOutputMiB(in, keeper))
	}
	return max(0, room/2)
}
