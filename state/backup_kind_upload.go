package state

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// An upload is an archive of a user's files, which the node unpacks into the volume before a run starts. It's in
// Spec.Upload until it has been unpacked. After that, a job keeps it in Instance.Code in case it gets a new volume.

// The node that runs a job keeps a copy of its archive, so a backup would only be a third one. A backup is always
// complete, while that node only fetches what changed. These delays spare most edits the cost of a backup.
const (
	// uploadFetchTime is how long a backup waits for a run's node to fetch the archive and start the run.
	uploadFetchTime = 10 * time.Second
	// uploadHoldTime is how long a running job's copy stands in for a backup. It's limited because nothing checks that
	// the copies are still there.
	uploadHoldTime = time.Hour
)

// forgetUpload clears an instance's upload once its volume contains the files, so that later runs don't overwrite the
// user's changes.
func (t instanceRules) forgetUpload(id string) {
	inst := instances.Get(t, "id", id)
	if inst == nil || inst.Spec.Upload == nil {
		return
	}

	updated := *inst
	if updated.Kind == model.KindJob {
		updated.Code = updated.Spec.Upload
	}
	updated.Spec.Upload = nil
	t.put(&updated)
}

// jobUploadOf returns the upload to unpack into a job's new volume, or nil if there is none.
func jobUploadOf(inst *model.Instance) *model.Upload {
	if inst.Code == nil || inst.Code.ID == "" { // the ID is cleared when the job is transferred to another user
		return nil
	}
	return inst.Code
}

// lossReasons are the reasons that a run can end with when its node is lost.
var lossReasons = []string{model.ReasonNodeFenced, model.ReasonLeaseExpired, model.ReasonAbandoned}

// neededUpload returns the archive that the servers must keep for an instance, or nil if there is none.
func neededUpload(inst *model.Instance) *model.Upload {
	if inst.Desired == model.DesiredDeleted {
		return nil
	}

	// A job that loses its volume has to unpack the archive again. So the archive is needed until the job finishes, and
	// also afterward if the job failed because its node was lost.
	unfinished := inst.Status == model.StatusPending || inst.Status == model.StatusRunning
	lostWithNode := inst.Status == model.StatusFailed && slices.Contains(lossReasons, inst.Reason)
	if unfinished || lostWithNode {
		return cmp.Or(inst.Spec.Upload, jobUploadOf(inst))
	}
	return inst.Spec.Upload
}

// NeededUploads returns the archives that the servers must keep, ordered by ID.
func NeededUploads(in memdb.Reader) (uploads []*model.Upload) {
	for inst := range instances.Scan(in, "upload") {
		uploads = append(uploads, neededUpload(inst))
	}
	return slices.CompactFunc(uploads, func(a, b *model.Upload) bool { return a.ID == b.ID })
}

// UploadOf returns the backup subject that identifies an upload.
func UploadOf(id string) model.Subject { return model.Subject{Kind: model.SubjectUpload, ID: id} }

// uploadKind is the subjectKind for uploads.
type uploadKind struct{}

func (uploadKind) name() model.SubjectKind { return model.SubjectUpload }

// source describes where an upload is stored. Several instances may need the same archive, each with a copy on a
// different server. source picks the first copy that's on a reachable server, or else the first copy of all.
// If that can't be read and there is no backup yet, the copy on a job's node takes its place.
func (uploadKind) source(in memdb.Reader, id string, _ time.Time) (s *Source) {
	for inst := range instances.Scan(in, "upload", id) {
		upload := neededUpload(inst)
		node := nodes.Get(in, "id", upload.Node)
		mib := upload.Size >> 20
		available := node != nil && node.Reachable && node.Role == model.NodeServer
		if s == nil || available {
			s = &Source{
				Workspace: inst.Workspace,
				Owner:     inst.Owner,
				Name:      inst.Name,
				Node:      upload.Node,
				SizeMiB:   model.MaxUploadBytes >> 20,
				lost:      node != nil && node.Role != model.NodeServer, // only servers store uploads
				changedAt: inst.CreatedAt,
				slots:     1 + mib/mibPerSlot,
			}
		}

		if available {
			return s
		}
	}

	if s == nil || newestBackup(in, UploadOf(id), isComplete) != nil {
		return s
	}
	if holder := UploadHolder(in, &model.Upload{ID: id, Node: s.Node}); holder != nil {
		s.Node = holder.ID
		s.lost = false
	}
	return s
}

// UploadHolder returns a reachable node that keeps a copy of an upload for a running job, or nil if there is none. It
// never returns the server that received the upload.
func UploadHolder(in memdb.Reader, upload *model.Upload) *model.Node {
	for inst := range instances.Scan(in, "upload", upload.ID) {
		run := runs.Get(in, "id", inst.Run)
		if run == nil || run.Node == upload.Node || !holdsUpload(run) {
			continue
		}
		if node := nodes.Get(in, "id", run.Node); node != nil && node.Reachable {
			return node
		}
	}
	return nil
}

// holdsUpload reports whether a run's node has fetched an archive for it, and still keeps it. A run that starts on an
// existing volume fetches nothing.
func holdsUpload(run *model.Run) bool {
	return run.Spec.Upload != nil && run.Phase.IsActive() && !run.Times.Running.IsZero()
}

// dueAt asks for one backup, even if automatic backups are off, because a queued job must survive the loss of a server.
func (uploadKind) dueAt(in memdb.Reader, s *Source, last *model.Backup) time.Time {
	if last != nil {
		return time.Time{}
	}
	return s.changedAt.Add(uploadBackupDelay(in, s))
}

// uploadBackupDelay returns how long an upload can do without a backup, because another node has a copy or is about to.
func uploadBackupDelay(in memdb.Reader, s *Source) (delay time.Duration) {
	// A bucket also survives the loss of all nodes, which a second node doesn't.
	if backupSettings(in).Bucket != nil || s.away || isDrained(in, s.Node) {
		return 0
	}

	for inst := range instances.Scan(in, "upload", s.ID) {
		// An instance that's waiting may need the archive long after the others have finished.
		run := runs.Get(in, "id", inst.Run)
		if run == nil || !run.Phase.IsActive() {
			return 0
		}

		onSafeNode := isStoreSafe(in, run.Node, s.Node) && isStoreReachable(in, run.Node)
		switch {
		case onSafeNode && holdsUpload(run):
			delay = uploadHoldTime
		case onSafeNode && run.Spec.Upload != nil:
			delay = max(delay, uploadFetchTime)
		}
	}
	return delay
}

// all returns the IDs of all needed uploads. It ignores the optional filter.
func (uploadKind) all(in memdb.Reader, _ func(string) bool) iter.Seq[string] {
	return mapToIDs(instances.Scan(in, "upload"), neededUploadID)
}

func (uploadKind) changed(v, since View) iter.Seq[string] {
	return mapToIDs(memdb.WrittenSince(instances, v, since), neededUploadID)
}

// overdue returns every needed upload as a candidate, and leaves it to the caller to find the late ones.
func (k uploadKind) overdue(in memdb.Reader) iter.Seq[string] { return k.all(in, anyID) }

func neededUploadID(inst *model.Instance) string {
	if upload := neededUpload(inst); upload != nil {
		return upload.ID
	}
	return ""
}
