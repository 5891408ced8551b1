package state

import (
	"iter"
	"math"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// outputBackups has the backups of the logs and results of jobs. A server writes and deletes their data (cluster/transfer).
var outputBackups = &memdb.Table[model.OutputBackup]{Name: TopicOutputBackups, Indexes: []memdb.Index[model.OutputBackup]{
	{Name: "id", Key: func(c *model.OutputBackup) []byte { return memdb.Key(c.ID) }},
	// output: the backups of each output, oldest first, without those that are being deleted
	{Name: "output", Key: func(c *model.OutputBackup) []byte {
		return memdb.KeyIf(c.Phase != model.BackupDeleting, c.Output.Of, string(c.Output.Kind), c.Number)
	}},
	{Name: "unfinished", Key: func(c *model.OutputBackup) []byte { return memdb.KeyIf(c.Phase != model.BackupComplete, c.ID) }},
	// large: by backup node, the backups that count as its storage
	{Name: "large", Key: func(c *model.OutputBackup) []byte { return memdb.KeyIf(c.Stored.MiB > 0, c.Target, c.ID) }},
	// checked: see OutputBackupsToCheck
	{Name: "checked", Key: func(c *model.OutputBackup) []byte {
		return memdb.KeyIf(c.HasData() && !c.IsDamaged, timeInCheckInterval(c.CreatedAt), c.ID)
	}},
}}

// LogOf returns the output for the log and the metrics of a run.
func LogOf(run string) model.Output { return model.Output{Kind: model.OutputLog, Of: run} }

// ResultsOf returns the output for the results on a volume.
func ResultsOf(volume string) model.Output {
	return model.Output{Kind: model.OutputResults, Of: volume}
}

// OutputBackup returns a backup, or nil.
func (v View) OutputBackup(id string) *model.OutputBackup { return outputBackups.Get(v, "id", id) }

// OutputBackups returns the backups of all outputs, in all phases.
func (v View) OutputBackups() iter.Seq[*model.OutputBackup] { return outputBackups.Scan(v, "id") }

// UnfinishedOutputBackups returns the backups that are open, have failed, or are being deleted.
func (v View) UnfinishedOutputBackups() iter.Seq[*model.OutputBackup] {
	return outputBackups.Scan(v, "unfinished")
}

// outputCheckInterval is nearly a week, because there are many outputs. It is no multiple of a day, so that a host that is
// off at night doesn't miss all checks.
const outputCheckInterval = 7 * 23 * time.Hour

// timeInCheckInterval returns the seconds since the latest multiple of outputCheckInterval since 1970.
func timeInCheckInterval(at time.Time) uint64 {
	return uint64(max(0, at.Unix()) % int64(outputCheckInterval/time.Second)) // #nosec G115 -- not negative
}

// OutputBackupsToCheck returns the good backups whose age has reached a multiple of outputCheckInterval within the latest
// window. It reads no other backups.
func (v View) OutputBackupsToCheck(now time.Time, window time.Duration) (due []*model.OutputBackup) {
	add := func(first, last uint64) {
		for c := range takeWhile(outputBackups.ScanFrom(v, "checked", first), func(c *model.OutputBackup) bool { return timeInCheckInterval(c.CreatedAt) <= last }) {
			if now.Sub(c.CreatedAt) > outputCheckInterval/2 { // the age 0 is a multiple too, but needs no check
				due = append(due, c)
			}
		}
	}
	if first, last := timeInCheckInterval(now.Add(-window))+1, timeInCheckInterval(now); first <= last {
		add(first, last)
	} else {
		add(first, math.MaxUint64)
		add(0, last)
	}
	return due
}

func backupsOfOutput(in memdb.Reader, o model.Output) iter.Seq[*model.OutputBackup] {
	return outputBackups.Scan(in, "output", o.Of, string(o.Kind))
}

func outputBackupsAt(in memdb.Reader, target string) iter.Seq[*model.OutputBackup] {
	return memdb.Filter(outputBackups.Scan(in, "id"), func(c *model.OutputBackup) bool { return c.Target == target })
}

// SavedOutput returns the backup with the data of an output, or nil. It may be outdated or damaged.
func SavedOutput(in memdb.Reader, o model.Output) *model.OutputBackup {
	return memdb.First(memdb.Filter(backupsOfOutput(in, o), (*model.OutputBackup).HasData))
}

// UpdateOutputBackups begins and deletes the backups of some outputs, as far as that is due.
type UpdateOutputBackups struct {
	Outputs []model.Output `cbor:"1,keyasint"`
}

func (c *UpdateOutputBackups) apply(t *entryTx) error {
	planner := newOutputPlanner(t, t.at)
	for _, o := range c.Outputs {
		next, obsolete := planner.plan(o, FindOutputSource(t, o, t.at))
		for _, old := range obsolete {
			t.deleteOutputBackup(old)
		}
		if next != nil {
			next.ID, next.Number = t.derivedID(), t.index
			outputBackups.Put(t, next)
		}
	}
	return nil
}

// EndOutputBackup records the outcome of an open backup, which replaces the older backup. For a backup in another phase, nothing changes.
type EndOutputBackup struct {
	ID     string             `cbor:"1,keyasint"`
	Error  string             `cbor:"2,keyasint,omitempty"` // empty: the backup is complete and durable
	Stored model.StoredOutput `cbor:"3,keyasint,omitzero"`
}

func (c *EndOutputBackup) apply(t *entryTx) error {
	open := outputBackups.Get(t, "id", c.ID)
	if open == nil || open.Phase != model.BackupOpen {
		return nil
	}
	n, why := *open, c.Error
	if c.Stored.MiB > 0 && c.Stored.MiB > BackupRoom(t, n.Target) {
		why = "node " + nodeName(t, n.Target) + " has no room for further backups"
	}
	if why != "" {
		n.Phase, n.From, n.Failure = model.BackupFailed, "", n.Failure.Next(why, t.at)
		outputBackups.Put(t, &n)
		return nil
	}
	n.Phase, n.From, n.Failure, n.Stored = model.BackupComplete, "", nil, c.Stored
	for older := range backupsOfOutput(t, n.Output) {
		if older.ID != n.ID && (n.HasData() || !older.HasData()) {
			t.deleteOutputBackup(older)
		}
	}
	outputBackups.Put(t, &n)
	return nil
}

func (t *entryTx) deleteOutputBackup(c *model.OutputBackup) {
	if c.Phase == model.BackupComplete && !c.HasData() {
		outputBackups.Delete(t, c)
		return
	}
	n := *c
	n.Phase, n.From, n.Failure = model.BackupDeleting, "", nil
	outputBackups.Put(t, &n)
}

// OutdateResults records that a user copies files to a volume without a run, so its results need a new backup.
type OutdateResults struct {
	Volume string `cbor:"1,keyasint"`
}

func (c *OutdateResults) apply(t *entryTx) error {
	t.outdateResults(c.Volume)
	return nil
}

// outdateResults notes that the results on a volume can change from now on.
func (t *entryTx) outdateResults(volume string) {
	for c := range backupsOfOutput(t, ResultsOf(volume)) {
		if !c.HasData() {
			t.deleteOutputBackup(c)
			continue
		}
		n := *c
		n.IsOutdated = true
		outputBackups.Put(t, &n)
	}
}

// withdrawResults hides the outdated results of a volume that is handed over, because they may have files that the giver
// has deleted.
func (t *entryTx) withdrawResults(v *model.Volume) {
	for c := range backupsOfOutput(t, ResultsOf(v.ID)) {
		n := *c
		n.IsWithdrawn = c.IsOutdated
		outputBackups.Put(t, &n)
	}
}

// SavedResults returns the backup of the results on a volume that its owner may read, or nil.
func (v View) SavedResults(volume *model.Volume) *model.OutputBackup {
	if c := SavedOutput(v, ResultsOf(volume.ID)); c != nil && !volume.Purging && (!c.IsWithdrawn || isLostOrFenced(v, volume)) {
		return c
	}
	return nil
}

// LateOutputBackups returns the backups that have failed repeatedly.
func (v View) LateOutputBackups() iter.Seq[*model.OutputBackup] {
	return memdb.Filter(v.UnfinishedOutputBackups(), func(c *model.OutputBackup) bool {
		return c.Failure != nil && c.Failure.Count >= failuresUntilLate
	})
}
