package state

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// The leader regularly scans for subjects (the things that get backed up) whose backups have to be started or deleted.
// A full scan is expensive, so most scans only look at subjects that have changed or are "unsettled". A subject is
// settled if it has the backups that it needs, and none of them will expire. A "target" is a place that stores backups:
// the bucket or a node.

// maxUpdatedSubjects limits the subjects in one UpdateBackups command.
const maxUpdatedSubjects = 500

// BackupScan finds the UpdateBackups commands that the leader has to propose. The zero value is ready for a call to
// All.
type BackupScan struct {
	// scanned is the view that the latest scan read.
	scanned View
	// targets is what fingerprintTargets returned during the latest call to All.
	targets string
	// unsettled lists the subjects that weren't settled in the latest scan.
	unsettled []model.Subject
}

// All scans every subject. It's expensive, because it reads every completed job.
func (s *BackupScan) All(v View, now time.Time) []Command {
	s.targets = fingerprintTargets(v, now)
	s.unsettled = nil

	subjects := listSubjects(v, v.AllBackups(), func(k subjectKind) iter.Seq[string] { return k.all(v, anyID) })
	due := s.scan(v, now, subjects)
	if len(v.lateBackupsToWarnOf(now)) > 0 {
		due = append(due, &UpdateBackups{WarnsOwners: true})
	}
	return due
}

// Changed scans only the subjects that were unsettled in the previous scan, or have changed since. Call All first.
func (s *BackupScan) Changed(v View, now time.Time) []Command {
	since := s.scanned
	written := memdb.WrittenSince(backups, v, since)
	subjects := listSubjects(v, written, func(k subjectKind) iter.Seq[string] { return k.changed(v, since) })
	return s.scan(v, now, subjects)
}

// HaveTargetsChanged reports whether the nodes or the bucket have changed since the latest call to All, for example
// because a node was drained. If so, Changed may miss subjects, and the caller should use All.
func (s *BackupScan) HaveTargetsChanged(v View, now time.Time) bool {
	return s.targets != fingerprintTargets(v, now)
}

// fingerprintTargets returns a fingerprint of the nodes and the bucket. It changes whenever a change to them could make
// settled subjects need new backups.
func fingerprintTargets(v View, now time.Time) string {
	// Ignore the order of the targets, which changes with their free space. As long as there are several, every subject
	// can be backed up somewhere other than its own node, and it doesn't matter where.
	targets := targetsByFreeSpace(v)
	if len(targets) > 1 {
		targets = []string{"several"}
	}

	settings := backupSettings(v)
	var bucketURL string
	if settings.Bucket != nil {
		bucketURL = settings.Bucket.URL
	}

	// Once one of these stores has been read, the rows of the backups that it no longer has are dropped. Their subjects
	// may then need new backups.
	var unreadStores []string
	if cluster := v.Cluster(); cluster != nil {
		unreadStores = cluster.Recovery.UnreadStores
	}

	var b strings.Builder
	fmt.Fprintln(&b, settings.Interval(), bucketURL, targets)
	fmt.Fprintln(&b, unreadStores)
	for n := range v.Nodes() {
		fmt.Fprintln(&b, n.ID, isTargetOutOfSpace(v, n.ID), n.Reachable, n.DrainsVolumes, n.FencedAt.IsZero(),
			isGivenUp(n, now))
	}
	return b.String()
}

// scan checks the given subjects and those that were unsettled last time. It returns the command that updates their
// backups, or nil if there's nothing to do.
func (s *BackupScan) scan(v View, now time.Time, subjects iter.Seq[model.Subject]) []Command {
	previouslyUnsettled := s.unsettled
	planner := newBackupPlanner(v, now)
	s.scanned = v
	s.unsettled = nil
	if !v.CanStoreBackups() && memdb.First(v.AllBackups()) == nil {
		return nil
	}

	// Find the unsettled subjects, and put those that have been due the longest first. A subject's source describes its
	// original data, and is nil if the subject is gone.
	dueAt := map[model.Subject]time.Time{}
	for _, subject := range slices.AppendSeq(previouslyUnsettled, subjects) {
		source := FindSource(v, subject, now)
		_, listed := dueAt[subject]
		if listed || planner.isSettled(subject, source) {
			continue
		}

		s.unsettled = append(s.unsettled, subject)
		dueAt[subject] = now
		if source != nil {
			dueAt[subject] = backupDueAt(v, source)
		}
	}
	slices.SortStableFunc(s.unsettled, func(a, b model.Subject) int { return dueAt[a].Compare(dueAt[b]) })

	// Pick the subjects that UpdateBackups can do something about right now.
	due := &UpdateBackups{}
	for _, subject := range s.unsettled {
		source := FindSource(v, subject, now)
		next, obsolete := planner.plan(subject, source)
		staleFailure := source == nil && BackupFailure(v, subject) != nil // left over from a deleted subject
		if next != nil || len(obsolete) > 0 || staleFailure {
			due.Subjects = append(due.Subjects, subject)
		}
		if len(due.Subjects) >= maxUpdatedSubjects {
			break
		}
	}

	if len(due.Subjects) == 0 {
		return nil
	}
	return []Command{due}
}

// isSettled reports whether a subject has all the backups that it can have, and none that will expire. source is nil if
// the subject is gone.
func (p *backupPlanner) isSettled(subject model.Subject, source *Source) bool {
	count := countRows(backupsOf(p.in, subject))
	if source == nil {
		return count == 0 && BackupFailure(p.in, subject) == nil
	}

	if missing, _ := p.findMissing(source); missing != nil {
		return false
	}
	if beingWritten := openBackupOf(p.in, subject); beingWritten != nil {
		return false
	}

	// All of a volume's backups expire eventually, except for the last one. So a volume is settled only if it has no
	// other backup.
	if subject.IsDisk() {
		if count == 0 {
			return true
		}
		last := LastBackup(p.in, subject.ID)
		return count == 1 && last != nil && !isBackupExpired(p.in, last, p.now)
	}

	if count > 0 {
		return true
	}

	// The subject has no backup. If its data is only busy (unreadable, but neither lost nor on an unreachable node), it
	// may need one as soon as the data is readable, so keep watching it.
	busy := !source.IsReadable() && !source.away
	return !busy
}
