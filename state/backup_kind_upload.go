package state

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// An upload is an archive of a user's files, which the node unpacks into the volume before the start. Spec.Upload is an
// archive that still has to be unpacked. Afterwards a job keeps it in Instance.Code, in case the job gets a new volume.

// forgetUpload removes the upload of an instance whose volume has the files: later runs must not replace
// files that the user has changed since.
func (t instanceRules) forgetUpload(id string) {
	inst := instances.Get(t, "id", id)
	if inst == nil || inst.Spec.Upload == nil {
		return
	}
	n := *inst
	if n.Kind == model.KindJob {
		n.Code = n.Spec.Upload
	}
	n.Spec.Upload = nil
	t.put(&n)
}

// jobUploadOf returns the upload that a new volume of a job gets; nil: there is none.
func jobUploadOf(inst *model.Instance) *model.Upload {
	if inst.Code == nil || inst.Code.ID == "" {
		return nil
	}
	return inst.Code
}

// lossReasons are those of runs that have ended because their node was lost.
var lossReasons = []string{model.ReasonNodeFenced, model.ReasonLeaseExpired, model.ReasonAbandoned}

// neededUpload returns the archive that the servers must keep for an instance; nil: none. A job needs its archive until
// its end, because the job may lose its volume, and afterwards if it has ended that way.
func neededUpload(inst *model.Instance) *model.Upload {
	switch {
	case inst.Desired == model.DesiredDeleted:
		return nil
	case inst.Status == model.StatusPending || inst.Status == model.StatusRunning || inst.Status == model.StatusFailed && slices.Contains(lossReasons, inst.Reason):
		return cmp.Or(inst.Spec.Upload, jobUploadOf(inst))
	}
	return inst.Spec.Upload
}

// NeededUploads returns the archives that the servers must keep, by id.
func NeededUploads(in memdb.Reader) (all []*model.Upload) {
	for inst := range instances.Scan(in, "upload") {
		all = append(all, neededUpload(inst))
	}
	return slices.CompactFunc(all, func(a, b *model.Upload) bool { return a.ID == b.ID })
}

// UploadOf returns the subject for an upload.
func UploadOf(id string) model.Subject { return model.Subject{Kind: model.SubjectUpload, ID: id} }

type uploadKind struct{}

func (uploadKind) name() model.SubjectKind { return model.SubjectUpload }

// source prefers a reachable server: a user may have sent the same archive to several.
func (uploadKind) source(in memdb.Reader, id string, _ time.Time) (s *Source) {
	for inst := range instances.Scan(in, "upload", id) {
		upload := neededUpload(inst)
		node := nodes.Get(in, "id", upload.Node)
		mib := upload.Size >> 20
		atHand := node != nil && node.Reachable && node.Role == model.NodeServer
		if s == nil || atHand {
			s = &Source{
				Workspace: inst.Workspace,
				Owner:     inst.Owner,
				Name:      inst.Name,
				Node:      upload.Node,
				SizeMiB:   model.MaxUploadBytes >> 20,
				lost:      node != nil && node.Role != model.NodeServer,
				changedAt: inst.CreatedAt,
				slots:     1 + mib/mibPerSlot,
			}
		}

		if atHand {
			break
		}
	}
	return s
}

// dueAt ignores that automatic backups are off: a queued job must survive the loss of one server.
func (uploadKind) dueAt(_ memdb.Reader, s *Source, last *model.Backup) time.Time {
	if last != nil {
		return time.Time{}
	}
	return s.changedAt
}

func (uploadKind) all(in memdb.Reader, _ func(string) bool) iter.Seq[string] {
	return mapToIDs(instances.Scan(in, "upload"), neededUploadID)
}

func (uploadKind) changed(v, since View) iter.Seq[string] {
	return mapToIDs(memdb.WrittenSince(instances, v, since), neededUploadID)
}

func (k uploadKind) overdue(in memdb.Reader) iter.Seq[string] { return k.all(in, anyID) }

func neededUploadID(inst *model.Instance) string {
	return cmp.Or(neededUpload(inst), &model.Upload{}).ID
}
