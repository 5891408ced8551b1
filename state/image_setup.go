package state

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
	"berth/state/memdb"
)

// A setup image is the saved result of the setup commands in a project's berth.yaml. It's only a cache, so it expires.

// setupImageLifetime is how long a setup image is kept after its last use.
const setupImageLifetime = 30 * 24 * time.Hour

// SetupImages returns a member's setup images, newest first.
func (v View) SetupImages(owner oci.Scope) []*model.ImageName {
	own := memdb.Filter(imageNames.Scan(v, "workspace", owner.Workspace), func(n *model.ImageName) bool {
		return n.Setup != nil && n.Owner == owner.Owner
	})
	return slices.SortedFunc(own, func(a, b *model.ImageName) int { return cmp.Compare(b.ModifyIndex, a.ModifyIndex) })
}

// setupImageDueAt returns when expireSetupImage must be called for a name.
func setupImageDueAt(n *model.ImageName) time.Time { return n.ExpiresAt }

// renewSetupImage postpones the expiry of a setup image, at most once a minute. It ignores other images.
func (t *entryTx) renewSetupImage(name *model.ImageName) {
	renewed := *name
	renewed.ExpiresAt = t.at.Add(setupImageLifetime)
	if renewed.Setup != nil && renewed.ExpiresAt.Sub(name.ExpiresAt) > time.Minute {
		imageNames.Put(t, &renewed)
	}
}

// FinishedJobsOf returns the finished jobs that can't restart without a member's image. It reads the whole workspace.
func (v View) FinishedJobsOf(name *model.ImageName) iter.Seq[*model.Instance] {
	return memdb.Filter(v.Instances(name.Workspace, ""), func(i *model.Instance) bool {
		finished := !i.EndedAt.IsZero() && i.Desired != model.DesiredDeleted
		return finished && i.Spec.ImageDigest == name.Digest && i.Owner == name.Owner
	})
}

// describeStrandedJobs says which finished jobs can't restart without a setup image. It returns "" if there are none,
// and for other images.
func (v View) describeStrandedJobs(name *model.ImageName) string {
	if name.Setup == nil {
		return ""
	}

	var jobs []string
	for job := range v.FinishedJobsOf(name) {
		if !job.IsPart() {
			jobs = append(jobs, job.Name)
		}
	}
	if len(jobs) == 0 {
		return ""
	}
	return words.Count(len(jobs), "finished job") + " can no longer be restarted: " + shortList(jobs)
}

// expireSetupImage deletes the name of a setup image that has expired. If an instance, backup or finished job
// still needs the image, it's renewed instead.
func (t *entryTx) expireSetupImage(name *model.ImageName) {
	if isImageNeeded(t, name) || memdb.First(t.view().FinishedJobsOf(name)) != nil {
		t.renewSetupImage(name)
	} else {
		imageNames.Delete(t, name)
	}
}

// isExpiredSetupImage reports whether a node's image is a setup image whose name has been deleted. A setup image that's
// still being built has no name either. It's told apart by the job that builds it, which still exists.
func (v View) isExpiredSetupImage(image model.NodeImage) bool {
	_, name := oci.CutScope(image.Reference)
	if !setupcache.IsImage(name) {
		return false
	}

	named := memdb.First(imageNames.Scan(v, "digest", image.Digest)) != nil
	return !named && v.Instance(setupcache.JobOf(name)) == nil
}
