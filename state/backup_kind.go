package state

import (
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// A "subject" is something that gets backed up, and its "original" is the data that its backups are made from.

// subjectKinds lists the kinds of subjects. Scheduling, quotas, integrity checks and AtRisk all work from this list, so
// a kind only has to say where its originals are and when they need a backup.
var subjectKinds = []subjectKind{volumeKind{}, logKind{}, resultsKind{}, uploadKind{}, blobKind{}}

// subjectKind is one kind of data that gets backed up.
//
// The methods that list IDs may return duplicates, and may leave out subjects that already have a backup.
type subjectKind interface {
	name() model.SubjectKind

	// source describes a subject's original. It returns nil if the subject was deleted or is no longer needed.
	source(in memdb.Reader, id string, now time.Time) *Source

	// dueAt returns when the original needs a backup, or the zero time if it doesn't. last is its newest backup,
	// or nil.
	dueAt(in memdb.Reader, s *Source, last *model.Backup) time.Time

	// all returns the IDs of all subjects of this kind. isWanted is only a hint that saves decoding rows: the method
	// can skip IDs for which it returns false, but doesn't have to.
	all(in memdb.Reader, isWanted func(id string) bool) iter.Seq[string]

	// changed returns the IDs of the subjects that may have become due since an earlier view.
	changed(v, since View) iter.Seq[string]

	// overdue returns the IDs of the subjects whose backup may be late, without scanning every completed job. These are
	// only candidates, which the caller checks.
	overdue(in memdb.Reader) iter.Seq[string]
}

// SubjectKinds returns the kinds of things that are backed up.
func SubjectKinds() (names []model.SubjectKind) {
	for _, kind := range subjectKinds {
		names = append(names, kind.name())
	}
	return names
}

func kindOf(s model.Subject) subjectKind {
	for _, kind := range subjectKinds {
		if kind.name() == s.Kind {
			return kind
		}
	}
	return nil
}

// Source describes the original of a subject: the data that its backups are made from.
type Source struct {
	model.Subject
	Workspace, Owner string
	Name             string // name of the instance, job or image
	Node             string // ID of the node with the original, which may have been removed
	SizeMiB          int64  // upper bound

	whyUnreadable string    // empty if the node can send the original now
	lost          bool      // no node has the original
	away          bool      // the original is lost, or on an unreachable node
	changedAt     time.Time // when the original's row last changed
	slots         int64     // how much of its backupQueue's capacity a backup takes, where 0 counts as 1
}

// FindSource describes a subject's original. It returns nil if the subject was deleted or is no longer needed.
func FindSource(in memdb.Reader, subject model.Subject, now time.Time) *Source {
	kind := kindOf(subject)
	if kind == nil {
		return nil
	}

	s := kind.source(in, subject.ID, now)
	if s == nil {
		return nil
	}

	node := nodes.Get(in, "id", s.Node)
	s.Subject = subject
	s.lost = s.lost || node == nil
	s.away = s.lost || !node.Reachable

	if s.whyUnreadable == "" {
		switch {
		case s.lost:
			s.whyUnreadable = "the data is no longer on any node"
		case s.away:
			s.whyUnreadable = "node " + node.Name + " is unreachable"
		}
	}
	return s
}

// IsReadable reports whether the node can send the original now.
func (s *Source) IsReadable() bool { return s.whyUnreadable == "" }

// String names the subject in messages. All blobs of an image have the same name.
func (s *Source) String() string {
	if s.Kind == model.SubjectBlob {
		return "image " + s.Name
	}
	return "the " + string(s.Kind) + " of " + s.Name
}

// dueOnce implements dueAt for originals that never change, and so need only one backup.
func dueOnce(in memdb.Reader, s *Source, last *model.Backup) time.Time {
	if last != nil {
		return time.Time{}
	}

	// If automatic backups are off, only draining the node triggers a backup. Unlike a volume, which can be moved, such
	// an original has no other way to leave its node.
	if backupSettings(in).Interval() == 0 && !isDrained(in, s.Node) {
		return time.Time{}
	}
	return s.changedAt
}

// isDrained reports whether a node is being drained of its data.
func isDrained(in memdb.Reader, nodeID string) bool {
	node := nodes.Get(in, "id", nodeID)
	return node != nil && node.DrainsVolumes
}

// listSubjects combines three sources of subjects, without duplicates: the IDs that list returns for each kind, the
// subjects of the given backups, and the subjects whose latest backup failed.
func listSubjects(
	in memdb.Reader, given iter.Seq[*model.Backup], list func(subjectKind) iter.Seq[string],
) iter.Seq[model.Subject] {
	return func(yield func(model.Subject) bool) {
		listed := map[model.Subject]bool{}
		yieldOnce := func(s model.Subject) bool {
			if listed[s] {
				return true
			}
			listed[s] = true
			return yield(s)
		}

		for _, kind := range subjectKinds {
			for id := range list(kind) {
				if !yieldOnce(model.Subject{Kind: kind.name(), ID: id}) {
					return
				}
			}
		}
		for b := range given {
			if !yieldOnce(b.Subject) {
				return
			}
		}
		for failure := range backupFailures.Scan(in, "id") {
			if !yieldOnce(failure.Subject) {
				return
			}
		}
	}
}

// mapToIDs maps rows to their IDs, skipping rows whose ID is empty.
func mapToIDs[T any](rows iter.Seq[*T], idOf func(*T) string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for row := range rows {
			if id := idOf(row); id != "" && !yield(id) {
				return
			}
		}
	}
}

// anyID is the filter for subjectKind.all that accepts every subject.
func anyID(string) bool { return true }
