package state

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// This file answers two questions: what would be lost with a given node, and whose backups are late? A "subject" is
// something that gets backed up, such as a volume or a log, and its "original" is the live data on its node. A "target"
// stores backups, and is a node or the bucket.

// Risk is a subject that depends on one node: it has data there, and no up-to-date backup anywhere else. A subject also
// depends on a node while an instance is about to start from its backup there.
type Risk struct {
	*Source
	// IsOnlyCopy is set if losing the node would lose the subject.
	IsOnlyCopy bool
	// IsPending is set if a backup is being written, or is about to start.
	IsPending bool
	// IsLate is set if the backup has failed, can't start for lack of space, or has been due for a day.
	IsLate bool
	// Problem explains why there is no backup. It's empty if the next one isn't due yet, or is just waiting in line.
	Problem string
}

// AtRisk returns the subjects that depend on a node, or on the bucket if node is empty. It avoids reading completed
// jobs that have good backups elsewhere.
func AtRisk(in memdb.Reader, node string, now time.Time) iter.Seq[*Risk] {
	// A subject can only be at risk if it has no complete backup, or a doubtful one: a backup that's unusable,
	// outdated, on this node, or on a target that's unsafe or unreachable.
	doubtful := memdb.Filter(backups.Scan(in, "id"), func(b *model.Backup) bool {
		if !b.IsUsable() || b.IsOutdated || b.Target == node {
			return true
		}
		return !isStoreSafe(in, b.Target, node) || !isStoreReachable(in, b.Target)
	})
	withoutBackup := func(k subjectKind) iter.Seq[string] {
		return k.all(in, func(id string) bool {
			return newestBackup(in, model.Subject{Kind: k.name(), ID: id}, isComplete) == nil
		})
	}

	subjects := listSubjects(in, doubtful, withoutBackup)
	return findRisks(in, now, subjects, func(*Source) string { return node })
}

// MaxLateBackups limits how many risks LateBackups returns. When a cluster gets its first backup target, every
// completed job is late at once.
const MaxLateBackups = 1000

// LateBackups returns the subjects on any node whose backup is late. It returns nil if the cluster can't store backups.
func (v View) LateBackups(now time.Time) (late []*Risk) {
	if !v.CanStoreBackups() {
		return nil
	}

	overdue := func(k subjectKind) iter.Seq[string] { return k.overdue(v) }
	noBackups := slices.Values([]*model.Backup{})
	subjects := listSubjects(v, noBackups, overdue) // always includes the subjects whose latest backup failed
	for risk := range findRisks(v, now, subjects, func(s *Source) string { return s.Node }) {
		if risk.IsLate && len(late) < MaxLateBackups {
			late = append(late, risk)
		}
	}
	return late
}

// WhyBackupIsLate returns why the backup of a volume or of its results is late, or "" if neither is.
func (v View) WhyBackupIsLate(volume *model.Volume, now time.Time) string {
	subjects := []model.Subject{model.VolumeSubject(volume.ID)}
	if hasResults(v, volume) {
		subjects = append(subjects, ResultsOf(volume.ID))
	}

	for risk := range findRisks(v, now, slices.Values(subjects), func(s *Source) string { return s.Node }) {
		if risk.IsLate {
			return risk.Problem
		}
	}
	return ""
}

// findRisks returns a Risk for each subject that depends on a particular node. nodeOf says which node to check for each
// subject.
func findRisks(
	in memdb.Reader, now time.Time, subjects iter.Seq[model.Subject], nodeOf func(*Source) string,
) iter.Seq[*Risk] {
	return func(yield func(*Risk) bool) {
		planner := newBackupPlanner(in, now)
		for subject := range subjects {
			s := FindSource(in, subject, now)
			if s == nil {
				continue
			}
			risk := planner.assess(s, nodeOf(s))
			if risk != nil && !yield(risk) {
				return
			}
		}
	}
}

// backupLocation says where a subject's newest data is backed up, as seen from one node.
type backupLocation struct {
	isHere    bool // it's backed up on this node
	elsewhere bool // it's backed up on another reachable target, or there's no data to lose
	awaited   bool // an instance is going to start from a backup on this node, even if it isn't the newest
}

// assess describes how a subject depends on a node, or returns nil if it doesn't.
func (p *backupPlanner) assess(s *Source, node string) *Risk {
	backup := p.locate(s.Subject, node)

	// The subject needs a backup if one is planned, if one is called for but can't be made, or if one must be retried.
	planned, whyImpossible := p.findMissing(s)
	failure := BackupFailure(p.in, s.Subject)
	dueAt := backupDueAt(p.in, s) // zero if the original needs no further backup
	failing := failure != nil
	needsRetry := failing && !dueAt.IsZero()
	needsBackup := planned != nil || whyImpossible != "" || needsRetry

	hasDataHere := s.Node == node || backup.isHere
	safeElsewhere := backup.elsewhere && !needsBackup
	dependsOnNode := backup.awaited || (hasDataHere && !safeElsewhere)
	if !dependsOnNode {
		return nil
	}

	risk := &Risk{Source: s, Problem: whyImpossible, IsOnlyCopy: hasOnlyCopy(node, s, backup)}
	if needsBackup && failing {
		risk.Problem = failure.Message
	}

	// A backup is on its way if it's planned, or only waits for an original that's busy on a reachable node.
	due := p.isDue(s)
	waitsForOriginal := due && !s.IsReadable() && !s.away
	risk.IsPending = !failing && (planned != nil || waitsForOriginal)

	// A backup that has no problem is never late, however long it waits in line.
	pastDeadline := !dueAt.IsZero() && !p.now.Before(dueAt.Add(backupPatience))
	overdue := due && !s.lost && pastDeadline
	outOfSpace := due && planned == nil && p.lacksSpace(s)
	risk.IsLate = risk.Problem != "" && (overdue || failing || outOfSpace)
	return risk
}

// hasOnlyCopy reports whether losing a node would lose a subject. An empty node stands for the bucket.
func hasOnlyCopy(node string, s *Source, backup backupLocation) bool {
	if backup.awaited {
		return true // the instance needs this very backup
	}
	if backup.elsewhere {
		return false
	}

	hasOriginal := node != "" && s.Node == node && !s.lost
	standsInForOriginal := backup.isHere && s.away // the original is lost, or on an unreachable node
	return hasOriginal || standsInForOriginal
}

// locate reports where a subject's newest undamaged data is backed up, relative to node. It ignores backups on other
// targets that are unreachable.
func (p *backupPlanner) locate(subject model.Subject, node string) backupLocation {
	var found backupLocation
	var newest *model.Backup
	for b := range backupsOf(p.in, subject) { // oldest first
		if b.Target == node && !found.awaited {
			found.awaited = memdb.First(instances.Scan(p.in, "backup", b.ID)) != nil
		}
		if !isComplete(b) || b.Problem != "" {
			continue
		}
		outOfReach := b.Target != node && b.HasData() && !isStoreReachable(p.in, b.Target)
		if outOfReach {
			continue
		}

		// Copies of a backup have the same creation time. A different time means newer data, so start over.
		if newest == nil || !newest.CreatedAt.Equal(b.CreatedAt) {
			newest = b
			found.isHere = false
			found.elsewhere = false
		}

		if b.Target == node && b.HasData() {
			found.isHere = true
		} else {
			found.elsewhere = true
		}
	}
	return found
}

// describeOnlyCopies returns the names of the subjects that would be lost with a node, or with the bucket if node is
// empty.
func describeOnlyCopies(in memdb.Reader, node string, now time.Time) (names []string) {
	for risk := range AtRisk(in, node, now) {
		if risk.IsOnlyCopy {
			names = append(names, risk.String())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// maxDrainRisks limits how many risks DescribeDrain reads.
const maxDrainRisks = 1000

// DescribeDrain reports on moving all data off a node. pending is how many backups are still needed, and stuck lists
// what can't leave the node and why. Backups that have failed or are impossible don't count as pending, so the number
// eventually reaches 0.
func (v View) DescribeDrain(node string, now time.Time) (pending int, stuck []string) {
	for risk := range AtRisk(v, node, now) {
		if pending+len(stuck) >= maxDrainRisks {
			break
		}

		// The node's own volumes leave by being moved, so only its backups of other nodes' volumes can be stuck.
		ownVolume := risk.IsDisk() && risk.Node == node
		if risk.IsPending {
			pending++
		} else if risk.IsOnlyCopy && !ownVolume {
			stuck = append(stuck, risk.String()+": "+cmp.Or(risk.Problem, "still in use"))
		}
	}

	slices.Sort(stuck)
	return pending, slices.Compact(stuck)
}
