package state

import (
	"cmp"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// Each output needs one complete backup outside of its node. The leader compares the state with this goal, so the commands
// that end runs, move volumes or remove nodes needn't know about the backups.

const (
	// maxOpenOutputs limits the open backups of one owner's logs, or results, on one node, so that others soon get their turn.
	maxOpenOutputs    = 32
	mibPerPlace       = 256 // large results count several times
	maxUpdatedOutputs = 500 // in one command
)

// outputPlanner decides about many outputs, and reads the room of the nodes only once.
type outputPlanner struct {
	in      memdb.Reader
	now     time.Time
	targets []string
	open    map[outputQueue]int64
}

type outputQueue struct {
	kind        model.OutputKind
	node, owner string
}

func newOutputPlanner(in memdb.Reader, now time.Time) *outputPlanner {
	p := &outputPlanner{in: in, now: now, targets: targetsByRoom(in), open: map[outputQueue]int64{}}
	for c := range outputBackups.Scan(in, "unfinished") {
		if s := FindOutputSource(in, c.Output, now); s != nil && c.Phase == model.BackupOpen {
			p.open[outputQueue{c.Output.Kind, s.Node, s.Owner}] += p.placesOf(c.Output)
		}
	}
	return p
}

// plan returns the backup of an output to begin now, without its id, and the backups to delete. source may be nil.
func (p *outputPlanner) plan(o model.Output, source *OutputSource) (next *model.OutputBackup, obsolete []*model.OutputBackup) {
	if source == nil {
		return nil, slices.Collect(backupsOfOutput(p.in, o))
	}
	next, unfinished := p.findMissingBackup(o, source)
	queue := outputQueue{o.Kind, source.Node, source.Owner}
	switch {
	case unfinished == nil:
	case next == nil, unfinished.Phase == model.BackupOpen && (unfinished.From != next.From || !p.isStoreUsable(unfinished.Target, source)):
		return nil, []*model.OutputBackup{unfinished}
	case unfinished.Phase == model.BackupOpen || p.now.Before(unfinished.Failure.RetryAt()):
		return nil, nil
	default:
		obsolete = []*model.OutputBackup{unfinished}
	}
	if next == nil || p.open[queue] >= maxOpenOutputs {
		return nil, nil
	}
	p.open[queue] += p.placesOf(o)
	return next, obsolete
}

// findMissingBackup returns the backup that an output needs and can get, and its open or failed backup. Both may be nil.
func (p *outputPlanner) findMissingBackup(o model.Output, source *OutputSource) (next, unfinished *model.OutputBackup) {
	var saved *model.OutputBackup
	isReadable := source.IsReadable && (backupSettings(p.in).Interval() != 0 || o.Kind == model.OutputLog && p.isDrained(source))
	for c := range backupsOfOutput(p.in, o) {
		switch {
		case c.Phase != model.BackupComplete:
			unfinished = c
		case c.HasData():
			saved = c
		default: // the node has nothing
			isReadable = false
		}
	}
	switch {
	case isReadable && p.needsOriginal(saved, source):
		next = &model.OutputBackup{CreatedAt: p.now}
	case saved != nil && !saved.IsDamaged && !isStoreSafe(p.in, saved.Target, source.Node) && isStoreReachable(p.in, saved.Target):
		next = &model.OutputBackup{CreatedAt: saved.CreatedAt, From: saved.ID, IsOutdated: saved.IsOutdated, IsWithdrawn: saved.IsWithdrawn}
	default:
		return nil, unfinished
	}
	next.Output, next.Owner, next.Phase, next.Failure = o, source.Owner, model.BackupOpen, cmp.Or(unfinished, next).Failure
	others := slices.DeleteFunc(slices.Clone(p.targets), func(target string) bool { return target == source.Node })
	if len(others) == 0 {
		return nil, unfinished
	}
	next.Target = targetAfterFailures(others, next.Failure)
	return next, unfinished
}

// needsOriginal reports whether an output must be read from its node. saved may be nil.
func (p *outputPlanner) needsOriginal(saved *model.OutputBackup, source *OutputSource) bool {
	if saved == nil || saved.IsOutdated || saved.IsDamaged {
		return true
	}
	target := nodes.Get(p.in, "id", saved.Target)
	return target != nil && !target.Reachable &&
		(!isStoreSafe(p.in, target.ID, source.Node) || p.isDrained(source) || isAwayTooLong(p.in, target, p.now))
}

// isAwayTooLong reports whether the backups that a node keeps are replaced, because the node is unreachable.
func isAwayTooLong(in memdb.Reader, target *model.Node, now time.Time) bool {
	return !target.Reachable && now.Sub(target.Since) >= backupSettings(in).Interval()
}

// isDrained reports whether the node of a readable output is being emptied. Unlike a volume, a log leaves only as a backup.
func (p *outputPlanner) isDrained(source *OutputSource) bool {
	return nodes.Get(p.in, "id", source.Node).DrainsVolumes
}

// placesOf returns how much a backup counts for maxOpenOutputs.
func (p *outputPlanner) placesOf(o model.Output) int64 {
	if o.Kind == model.OutputLog {
		return 1
	}
	return 1 + volumes.Get(p.in, "id", o.Of).PromisedMiB()/mibPerPlace
}

func (p *outputPlanner) isStoreUsable(target string, source *OutputSource) bool {
	return isStoreSafe(p.in, target, source.Node) && isStoreReachable(p.in, target)
}

// OutputRoom returns how many MiB an open backup may take. Outputs leave half of a backup node's room to the backups of volumes.
// The results of one owner take at most half of what others have left, so there is always room for colleagues and for logs.
func OutputRoom(in memdb.Reader, c *model.OutputBackup) int64 {
	node := nodes.Get(in, "id", c.Target)
	if node == nil {
		return BackupRoom(in, c.Target)
	}
	left := node.Facts.StorageMiB * backupPercent / 100 / 2
	for kept := range outputBackups.Scan(in, "large", c.Target) {
		if kept.Output == c.Output { // the new backup replaces it
			continue
		}
		if left -= kept.Stored.MiB; kept.Owner == c.Owner && c.Output.Kind == model.OutputResults {
			left -= kept.Stored.MiB
		}
	}
	return max(0, min(left/2, BackupRoom(in, c.Target)))
}
