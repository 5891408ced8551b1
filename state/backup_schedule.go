package state

import (
	"fmt"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// A "subject" is something that gets backed up, such as a volume or a log. Every subject should exist in two places:
// normally the "original" on its node, and a backup in a "target", which is the bucket or another node. The leader
// compares the state against that goal, so the commands that end runs, move volumes, name images or remove nodes don't
// need to know about backups.
//
// A new backup either reads the original, or copies an existing backup (Backup.From) to another target. It's "open"
// while it's being written, and takes up "slots" in a queue during that time.

const (
	// maxOpenSlots limits the open backups in one backupQueue, so that other queues don't have to wait long.
	maxOpenSlots = 32
	// mibPerSlot is how much data takes up one slot. A volume's backup always takes all of its queue's slots.
	mibPerSlot = 256
	// maxBackups limits a subject's backups in one target, not counting those that a previous owner has kept.
	maxBackups = 32
	// backupPatience is how long a node can be unreachable before the cluster stops waiting for it. It's independent
	// of the backup interval, because giving up on a node means copying everything that it holds.
	backupPatience = 24 * time.Hour
)

// UpdateBackups starts the backups that are due for Subjects, and deletes expired ones.
type UpdateBackups struct {
	Subjects []model.Subject `cbor:"1,keyasint"`
	// WarnsOwners also warns the owners of late backups, which requires reading every volume.
	WarnsOwners bool `cbor:"2,keyasint,omitempty"`
}

func (c *UpdateBackups) apply(t *entryTx) error {
	planner := newBackupPlanner(t, t.at)
	for _, subject := range c.Subjects {
		source := FindSource(t, subject, t.at)
		next, obsolete := planner.plan(subject, source)
		for _, old := range obsolete {
			t.deleteBackup(old)
		}

		if next != nil {
			t.startBackup(next)
		}
		if source == nil {
			backupFailures.Delete(t, &backupFailure{Subject: subject})
		}
	}

	if c.WarnsOwners {
		t.warnOfLateBackups()
	}
	return nil
}

// backupPlanner decides which backups to start and delete. One planner serves many subjects, so that the targets only
// have to be ranked once.
type backupPlanner struct {
	in      memdb.Reader
	now     time.Time
	targets []string              // most free space first
	slots   map[backupQueue]int64 // slots in use
	gangs   map[string]gangPlan   // keyed by Instance.Group
}

// backupQueue identifies a group of backups that share maxOpenSlots.
type backupQueue struct {
	kind        model.SubjectKind
	node, owner string
}

// queueOf returns a subject's queue. All volumes on a node share one, whoever owns them, because reading a whole disk
// slows down the node's runs.
func queueOf(s *Source) backupQueue {
	if s.IsDisk() {
		return backupQueue{s.Kind, s.Node, ""}
	}
	return backupQueue{s.Kind, s.Node, s.Owner}
}

func newBackupPlanner(in memdb.Reader, now time.Time) *backupPlanner {
	p := &backupPlanner{
		in:      in,
		now:     now,
		targets: targetsByFreeSpace(in),
		slots:   map[backupQueue]int64{},
		gangs:   map[string]gangPlan{},
	}

	for b := range backups.Scan(in, "unfinished", string(model.BackupOpen)) {
		// Only copies and backups that are due take slots. An extra backup that a user requested takes none, so that it
		// doesn't delay anyone.
		s := FindSource(in, b.Subject, now)
		isCopy := b.From != ""
		if s != nil && (isCopy || p.isDue(s)) {
			p.slots[queueOf(s)] += max(1, s.slots)
		}
	}
	return p
}

// plan returns the backup to start now, which has no ID yet, and the backups to delete. source is nil if the subject
// is gone.
func (p *backupPlanner) plan(subject model.Subject, source *Source) (next *model.Backup, obsolete []*model.Backup) {
	// Backups are deleted along with their subject, and a volume's backups also expire. Keep any that are about to be
	// read.
	for b := range backupsOf(p.in, subject) {
		expired := source == nil || (subject.IsDisk() && isBackupExpired(p.in, b, p.now))
		if expired && !isBackupNeeded(p.in, b) {
			obsolete = append(obsolete, b)
		}
	}
	if source == nil {
		return nil, obsolete
	}

	// A subject has at most one open backup.
	next, _ = p.findMissing(source)
	if open := openBackupOf(p.in, subject); open != nil {
		if p.isObsolete(open, next, source) {
			obsolete = append(obsolete, open)
		}
		return nil, obsolete
	}

	if next == nil || !p.canStart(next, source) {
		return nil, obsolete
	}
	p.slots[queueOf(source)] += max(1, source.slots)

	// Keep the backups that the new one builds on or copies.
	obsolete = slices.DeleteFunc(obsolete, func(b *model.Backup) bool { return b.ID == next.Base || b.ID == next.From })
	return next, obsolete
}

// canStart reports whether a missing backup can start now. The volumes of a multi-node job (a gang) start their backups
// together, even if their queues are full.
func (p *backupPlanner) canStart(next *model.Backup, s *Source) bool {
	if rank := rankOfVolume(p.in, s.Subject); rank != nil && next.From == "" {
		return p.planGang(rank).canStart
	}
	return !p.isBackingOff(s.Subject) && p.slots[queueOf(s)] < maxOpenSlots
}

// isBackingOff reports whether it's too early to retry a subject's failed backup.
func (p *backupPlanner) isBackingOff(s model.Subject) bool {
	return p.now.Before(BackupFailure(p.in, s).RetryAt())
}

// isObsolete reports whether an open backup should be canceled because it's no longer the one that the subject needs.
// next is the one that it needs now, or nil.
func (p *backupPlanner) isObsolete(open, next *model.Backup, s *Source) bool {
	// A backup that reads a volume is never canceled. A user may have requested it, and it can resume after an outage.
	if s.IsDisk() && open.From == "" {
		return false
	}
	// Other backups wait out a brief outage.
	if p.isInterrupted(open, s) {
		return false
	}

	// Cancel the backup if it's no longer needed, should read from somewhere else, or has lost its target.
	if next == nil || next.From != open.From {
		return true
	}
	return !isStoreSafe(p.in, open.Target, s.Node) || !isStoreReachable(p.in, open.Target)
}

// isInterrupted reports whether the node that an open backup reads from or writes to has just become unreachable.
func (p *backupPlanner) isInterrupted(open *model.Backup, s *Source) bool {
	from := s.Node
	if copied := backups.Get(p.in, "id", open.From); copied != nil {
		from = copied.Target
	}
	return IsBrieflyAway(nodes.Get(p.in, "id", from), p.now) || IsBrieflyAway(nodes.Get(p.in, "id", open.Target), p.now)
}

// findMissing returns the backup that a subject needs now, or why that backup can't be made. Both results are empty if
// the subject doesn't need one.
func (p *backupPlanner) findMissing(s *Source) (next *model.Backup, why string) {
	from := p.findBackupToCopy(s)
	due := p.isDue(s)

	// Copy an existing backup, unless a new one is due, can be read from the original, and would hold newer data.
	if from != nil {
		originalIsBetter := due && s.IsReadable() && !p.isUpToDate(from, s)
		if !originalIsBetter {
			return p.planBackup(s, from)
		}
	}
	if due {
		return p.planBackup(s, nil)
	}
	return nil, ""
}

// isUpToDate reports whether b is a subject's newest backup, and the original doesn't need another one after it.
func (p *backupPlanner) isUpToDate(b *model.Backup, s *Source) bool {
	return b == newestBackup(p.in, s.Subject, isComplete) && kindOf(s.Subject).dueAt(p.in, s, b).IsZero()
}

// isDue reports whether a subject's original needs a backup now. The volumes of a gang are all due together.
func (p *backupPlanner) isDue(s *Source) bool {
	if rank := rankOfVolume(p.in, s.Subject); rank != nil {
		return p.planGang(rank).due
	}
	return isDueBy(backupDueAt(p.in, s), p.now)
}

// isDueBy reports whether the time at has come. The zero time never comes.
func isDueBy(at, now time.Time) bool { return !at.IsZero() && !now.Before(at) }

// backupDueAt returns when a subject's original next has to be backed up, or the zero time if it doesn't.
func backupDueAt(in memdb.Reader, s *Source) time.Time {
	kind := kindOf(s.Subject)
	last := newestBackup(in, s.Subject, isComplete)
	dueWithoutBackup := kind.dueAt(in, s, nil)
	if dueWithoutBackup.IsZero() {
		return time.Time{} // not due even without any backup, so the subject isn't backed up automatically
	}
	if last == nil {
		return dueWithoutBackup
	}

	// A backup that's unusable or in an unsafe place has to be replaced right away.
	if !last.IsUsable() || (last.HasData() && !isStoreSafe(in, last.Target, s.Node)) {
		return s.changedAt
	}

	// Even an unchanged original needs a new backup if its target stays unreachable.
	at := kind.dueAt(in, s, last)
	if at.IsZero() && last.HasData() {
		return givenUpAt(in, last.Target, s)
	}
	return at
}

// givenUpAt returns when the cluster stops relying on the backups in an unreachable target. It returns the zero time if
// the target is reachable.
func givenUpAt(in memdb.Reader, target string, s *Source) time.Time {
	node := nodes.Get(in, "id", target)
	switch {
	case node == nil || node.Reachable:
		return time.Time{}
	case isDrained(in, s.Node): // the original is going away, so don't wait
		return node.Since
	default:
		return node.Since.Add(backupPatience)
	}
}

// latestBackups returns the undamaged backups that contain a subject's newest data, oldest first. There are several if
// a backup was copied from one target to another.
func latestBackups(in memdb.Reader, subject model.Subject) (latest []*model.Backup) {
	for b := range memdb.Filter(backupsOf(in, subject), isIntact) {
		if len(latest) > 0 && !latest[0].CreatedAt.Equal(b.CreatedAt) {
			latest = nil
		}
		latest = append(latest, b)
	}
	return latest
}

// isIntact reports whether a backup is complete, isn't empty, and has no known damage.
func isIntact(b *model.Backup) bool { return b.HasData() && b.Problem == "" }

// isSafe reports whether a backup counts as one of the two places where its subject should exist.
func isSafe(in memdb.Reader, b *model.Backup, s *Source, now time.Time) bool {
	givenUp := isDueBy(givenUpAt(in, b.Target, s), now)
	return isIntact(b) && isStoreSafe(in, b.Target, s.Node) && !givenUp
}

// needsSecondBackup reports whether a second backup has to stand in for an original that's gone, so that losing one
// more node loses no data. A bucket is enough by itself, and a lost volume gets a new original when it's restored.
func needsSecondBackup(in memdb.Reader, s *Source, now time.Time) bool {
	if s.IsDisk() || backupSettings(in).Bucket != nil {
		return false
	}
	return s.lost || isGivenUp(nodes.Get(in, "id", s.Node), now)
}

// isGivenUp reports whether the cluster has stopped waiting for an unreachable node.
func isGivenUp(n *model.Node, now time.Time) bool {
	return !n.Reachable && (!n.FencedAt.IsZero() || now.Sub(n.Since) >= backupPatience)
}

// findBackupToCopy returns a readable backup to copy if the subject has too few safe ones, and nil otherwise.
func (p *backupPlanner) findBackupToCopy(s *Source) (from *model.Backup) {
	safe := 0
	for _, b := range latestBackups(p.in, s.Subject) {
		if isSafe(p.in, b, s, p.now) {
			safe++
		}
		if isStoreReachable(p.in, b.Target) {
			from = b
		}
	}

	needsSecond := safe == 1 && len(p.targets) > 1 && needsSecondBackup(p.in, s, p.now)
	if safe == 0 || needsSecond {
		return from
	}
	return nil
}

// planBackup returns a new backup for a subject, without storing it. If from is nil, the backup reads the original.
// Otherwise it's a copy of from. If no backup can start, planBackup returns the reason instead.
func (p *backupPlanner) planBackup(s *Source, from *model.Backup) (next *model.Backup, why string) {
	next = &model.Backup{Subject: s.Subject, CreatedAt: p.now}
	switch {
	case from != nil:
		next = new(*from)
		next.From = from.ID
		next.Head = ""
		next.StoredMiB = 0
	case !s.IsReadable():
		return nil, s.whyUnreadable
	case s.IsDisk():
		describeDisk(p.in, next)
	case s.Kind == model.SubjectResults:
		next.IsCollected = volumes.Get(p.in, "id", s.ID).Outputs.HasCollected
	}

	next.Phase = model.BackupOpen
	// A withdrawn backup stayed with the previous owner when its volume was transferred, and so does a copy of it.
	if !next.IsWithdrawn {
		next.Owner = s.Owner
	}

	next.Target, why = p.chooseTarget(next, s)
	if why != "" {
		return nil, why
	}

	isInTarget := func(b *model.Backup) bool { return b.Target == next.Target }
	countsForLimit := func(b *model.Backup) bool { return isInTarget(b) && !b.IsWithdrawn }
	if memdb.Count(backupRowsOf(p.in, s.Subject), countsForLimit) >= maxBackups {
		return nil, fmt.Sprintf("backup limit reached (%d). Try again after the oldest backups are deleted", maxBackups)
	}

	// A volume's backup shares chunks with the previous one. If that's damaged, start from scratch, because older
	// backups may contain the same damaged chunks.
	base := newestBackup(p.in, s.Subject, func(b *model.Backup) bool { return isComplete(b) && isInTarget(b) })
	if s.IsDisk() && base != nil && base.Problem == "" {
		next.Base = base.ID
	}
	return next, ""
}

// backupMayFit reports whether a backup is worth trying on a target.
func backupMayFit(in memdb.Reader, b *model.Backup, target string) bool {
	// Subjects other than volumes may be small, so they're worth a try.
	if !b.Subject.IsDisk() {
		return !isEvicted(in, b, target)
	}

	// The backups of jobs and model services are "secondary": they only get space that's free, or that holds
	// collected results.
	hasSpace := SpaceForBackup(in, b, target) > 0 || memdb.First(evictionFor(b, target).candidates(in)) != nil
	if isSecondary(b) {
		return hasSpace && !isTargetOutOfSpace(in, target)
	}
	if hasSpace {
		return true
	}

	// Any other volume's backup can displace secondary ones.
	evictable := memdb.Filter(backups.Scan(in, "disks", target), isSecondary)
	return memdb.First(evictable) != nil
}

// lacksSpace reports whether a subject has targets, but none with space for a backup of its original.
func (p *backupPlanner) lacksSpace(s *Source) bool {
	if !s.IsDisk() || !s.IsReadable() {
		return false
	}

	next := &model.Backup{Subject: s.Subject, Owner: s.Owner}
	describeDisk(p.in, next)

	hasTarget := false
	for _, target := range p.targets {
		if target == s.Node {
			continue
		}
		if backupMayFit(p.in, next, target) {
			return false
		}
		hasTarget = true
	}
	return hasTarget
}

// chooseTarget returns the target for a new backup, or why there is none.
func (p *backupPlanner) chooseTarget(next *model.Backup, s *Source) (target, why string) {
	if isBucketReadOnly(p.in) {
		bucket := backupSettings(p.in).Bucket.Describe()
		return "", "another copy of this cluster owns " + bucket + ". To take it over: " + model.TakeOverCommand
	}

	latest := latestBackups(p.in, s.Subject)
	targets := slices.DeleteFunc(slices.Clone(p.targets), func(target string) bool {
		isInTarget := func(b *model.Backup) bool { return b.Target == target }
		hasCopy := next.From != "" && slices.ContainsFunc(latest, isInTarget)
		hasOriginal := target != bucketBackupTarget && target == s.Node
		return hasCopy || hasOriginal || !backupMayFit(p.in, next, target)
	})
	if len(targets) == 0 {
		return "", p.whyNoTarget(s)
	}

	// For a volume, prefer the target of the last backup, because only the changes have to be sent there.
	if last := newestBackup(p.in, s.Subject, isComplete); last != nil && s.IsDisk() {
		if i := slices.Index(targets, last.Target); i > 0 {
			targets = slices.Concat(targets[i:i+1], targets[:i], targets[i+1:]) // move it to the front
		}
	}

	// Move on to the next target after every two failures.
	const triesPerTarget = 2
	failure := BackupFailure(p.in, s.Subject)
	if failure == nil {
		return targets[0], ""
	}
	return targets[(failure.Count/triesPerTarget)%len(targets)], ""
}

// whyNoTarget explains why no node can store a backup of s.
func (p *backupPlanner) whyNoTarget(s *Source) string {
	for node := range nodes.Scan(p.in, "id") {
		if !node.Reachable && node.ID != s.Node {
			return fmt.Sprintf("node %s is unreachable and no other node has space for backups", node.Name)
		}
	}
	return "no other node has space for backups, and no bucket or backup directory is configured. To add a bucket: berth admin cluster set --bucket URL"
}
