package state

import (
	"cmp"
	"slices"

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

// neededUpload returns the archive that the servers must keep for an instance; nil: none. A job needs its archive until
// its end, because the job may lose its volume.
func neededUpload(inst *model.Instance) *model.Upload {
	switch {
	case inst.Desired == model.DesiredDeleted:
		return nil
	case inst.Status == model.StatusPending || inst.Status == model.StatusRunning:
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
