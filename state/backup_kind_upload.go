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
			break
		}
	}
	return s
}

// dueAt asks for one backup, even if automatic backups are off, because a queued job must survive the loss of a server.
func (uploadKind) dueAt(_ memdb.Reader, s *Source, last *model.Backup) time.Time {
	if last != nil {
		return time.Time{}
	}
	return s.changedAt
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
