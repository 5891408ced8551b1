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
	// maxOpenOutputs limits the open copies of one owner's logs, or results, on one node, so that others soon get their turn.
	maxOpenOutputs    = 32
	mibPerPlace       = 256 // large results count several times
	maxUpdatedOutputs = 500 // in one command
)

// outputPlanner decides about many outputs, and reads the room of the nodes only once.
type outputPlanner struct {
	in      memdb.Reader
	now     time.Time
	keepers []string
	open    map[outputQueue]int64
}

type outputQueue struct {
	kind        model.OutputKind
	node, owner string
}

func newOutputPlanner(in memdb.Reader, now time.Time) *outputPlanner {
	p := &outputPlanner{in: in, now: now, keepers: keepersByRoom(in), open: map[outputQueue]int64{}}
	for c := range outputCopies.Scan(in, "unfinished") {
		if s := FindOutputSource(in, c.Output, now); s != nil && c.Phase == model.CopyOpen {
			p.open[outputQueue{c.Output.Kind, s.Node, s.Owner}] += p.placesOf(c.Output)
		}
	}
	return p
}

// plan returns the copy of an output to begin now, without its id, and the copies to delete. source may be nil.
func (p *outputPlanner) plan(o model.Output, source *OutputSource) (next *model.OutputCopy, obsolete []*model.OutputCopy) {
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
	p.open[queue] += p.placesOf(o)
	return next, obsolete
}

// findMissingCopy returns the copy that an output needs and can get, and its open or failed copy. Both may be nil.
func (p *outputPlanner) findMissingCopy(o model.Output, source *OutputSource) (next, unfinished *model.OutputCopy) {
	var saved *model.OutputCopy
	isReadable := source.IsReadable && (copySettings(p.in).Interval() != 0 || o.Kind == model.OutputLog && p.isDrained(source))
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
		next = &model.OutputCopy{CreatedAt: saved.CreatedAt, From: saved.ID, IsOutdated: saved.IsOutdated, IsWithdrawn: saved.IsWithdrawn}
	default:
		return nil, unfinished
	}
	next.Output, next.Owner, next.Phase, next.Failure = o, source.Owner, model.CopyOpen, cmp.Or(unfinished, next).Failure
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
		(!isStoreSafe(p.in, keeper.ID, source.Node) || p.isDrained(source) || isAwayTooLong(p.in, keeper, p.now))
}

// isAwayTooLong reports whether the copies that a node keeps are replaced, because the node is unreachable.
func isAwayTooLong(in memdb.Reader, keeper *model.Node, now time.Time) bool {
	return !keeper.Reachable && now.Sub(keeper.Since) >= copySettings(in).Interval()
}

// isDrained reports whether the node of a readable output is being emptied. Unlike a volume, a log leaves only as a copy.
func (p *outputPlanner) isDrained(source *OutputSource) bool {
	return nodes.Get(p.in, "id", source.Node).DrainsVolumes
}

// placesOf returns how much a copy counts for maxOpenOutputs.
func (p *outputPlanner) placesOf(o model.Output) int64 {
	if o.Kind == model.OutputLog {
		return 1
	}
	return 1 + volumes.Get(p.in, "id", o.Of).PromisedMiB()/mibPerPlace
}

func (p *outputPlanner) isStoreUsable(keeper string, source *OutputSource) bool {
	return isStoreSafe(p.in, keeper, source.Node) && isStoreReachable(p.in, keeper)
}

// OutputRoom returns how many MiB an open copy may take. Outputs leave half of a keeper's room to the copies of volumes.
// The results of one owner take at most half of what others have left, so there is always room for colleagues and for logs.
func OutputRoom(in memdb.Reader, c *model.OutputCopy) int64 {
	node := nodes.Get(in, "id", c.Keeper)
	if node == nil {
		return CopyRoom(in, c.Keeper)
	}
	left := node.Facts.StorageMiB * keeperPercent / 100 / 2
	for kept := range outputCopies.Scan(in, "large", c.Keeper) {
		if kept.Output == c.Output { // the new copy replaces it
			continue
		}
		if left -= kept.Stored.MiB; kept.Owner == c.Owner && c.Output.Kind == model.OutputResults {
			left -= kept.Stored.MiB
		}
	}
	return max(0, min(left/2, CopyRoom(in, c.Keeper)))
}
