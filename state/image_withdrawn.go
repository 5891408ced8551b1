package state

import (
	"fmt"
	"iter"
	"slices"

	"berth/model"
	"berth/model/oci"
	"berth/state/memdb"
)

// A cluster admin withdraws an image that has a vulnerability or contains a secret. No new run can use it, and nodes
// delete it (see NodeInstructions). Running containers continue, because stopping them could permanently lose work.

var withdrawnImages = memdb.NewTable("withdrawn_images", func(w *model.WithdrawnImage) []byte {
	return memdb.Key(w.Digest)
})

// WithdrawImage withdraws an image, or changes the reason for an earlier withdrawal. The image doesn't have to be in
// the cluster.
type WithdrawImage struct {
	Digest  string `cbor:"1,keyasint"`
	Message string `cbor:"2,keyasint"` // the reason, which is shown to the image's users
}

func (c *WithdrawImage) apply(t *entryTx) error {
	if !oci.IsDigest(c.Digest) {
		return model.InvalidField("digest",
			"%.80q isn't a full digest. To list digests: berth image ls -o wide", c.Digest)
	}
	if c.Message == "" || len(c.Message) > model.MaxName {
		return model.InvalidField("message", "must be 1 to %d bytes", model.MaxName)
	}

	t.result.Object = c.Digest
	t.addEvent(model.Event{
		Type:    "image.withdrawn",
		Object:  c.Digest,
		Message: fmt.Sprintf("image %s withdrawn by %s: %s", c.Digest, t.env.Principal, c.Message),
	})

	// If the image is already withdrawn, only the message changes.
	w := &model.WithdrawnImage{Digest: c.Digest, Message: c.Message, User: t.env.Principal, CreatedAt: t.at}
	if old := t.view().WithdrawnImage(c.Digest); old != nil {
		w.User = old.User
		w.CreatedAt = old.CreatedAt
	}

	t.instances.withdrawImage(w)
	return nil
}

// withdrawImage stores a withdrawal. If it's new, it also deletes the image's names, notifies its users, and cancels
// the runs that haven't started.
func (t instanceRules) withdrawImage(w *model.WithdrawnImage) {
	known := t.view().WithdrawnImage(w.Digest) != nil
	withdrawnImages.Put(t, w)
	if known {
		return
	}

	for _, name := range slices.Collect(imageNames.Scan(t, "digest", w.Digest)) {
		imageNames.Delete(t, name)
	}

	for _, inst := range slices.Collect(instances.Scan(t, "image", w.Digest)) {
		t.withdrawnStarts.add(inst.ID) // for cancelWithdrawnStarts
		if !inst.IsPart() {            // one event per job, not one per task or rank
			t.addEventOf("instance.image_withdrawn", inst, model.ReasonImageWithdrawn, fmt.Sprintf(
				"%s. %s keeps its files but needs a different image to start again. To update it: %s",
				describeWithdrawal(inst.Spec.Image, w), inst.Name, inst.UpdateCommand()))
		}
	}
}

// cancelWithdrawnStarts stops the instances that are about to start with a withdrawn image. A user's command to start
// such an instance is simply rejected. But automatic restarts, and starts that were waiting for a run to stop (see
// promiseNextRun), are triggered by node reports. A report must not be rejected, so those runs are stopped afterward.
func (t instanceRules) cancelWithdrawnStarts() {
	for len(t.withdrawnStarts.ids) > 0 {
		id := t.withdrawnStarts.next()
		inst := instances.Get(t, "id", id)
		if inst == nil || inst.Desired != model.DesiredRunning {
			continue
		}

		w := t.view().WithdrawnImage(inst.Spec.ImageDigest)
		if w == nil {
			continue
		}
		why := describeWithdrawal(inst.Spec.Image, w)

		// A job array starts no more tasks, but its running tasks continue.
		if inst.JobArray != nil {
			updated := *inst
			updated.JobArray = updated.JobArray.WithStop(model.ReasonImageWithdrawn, why, "")
			t.put(&updated)
			continue
		}

		run := t.latestRun(inst)
		if run != nil && !run.Phase.IsTerminal() && !hasStarted(run) {
			t.stop(inst, model.ReasonImageWithdrawn, why)
		}
	}
}

func describeWithdrawal(image string, w *model.WithdrawnImage) string {
	return fmt.Sprintf("this version of image %s was withdrawn by %s (%s)", image, w.User, w.Message)
}

// ReinstateImage undoes a withdrawal. The names of a saved or imported image don't come back.
type ReinstateImage struct {
	Digest string `cbor:"1,keyasint"`
}

func (c *ReinstateImage) apply(t *entryTx) error {
	old := t.view().WithdrawnImage(c.Digest)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "image %.80q isn't withdrawn", c.Digest).
			Advise("To list withdrawn images: `berth image withdrawn`")
	}

	withdrawnImages.Delete(t, old)
	t.result.Object = old.Digest
	t.addEvent(model.Event{
		Type:    "image.reinstated",
		Object:  old.Digest,
		Message: "image " + old.Digest + " reinstated by " + t.env.Principal,
	})
	return nil
}

// CheckNotWithdrawn returns an error if the digest is withdrawn. image is the name to use in the message.
func (v View) CheckNotWithdrawn(image, digest string) error {
	if w := v.WithdrawnImage(digest); w != nil {
		return model.Errorf(model.CodeConflict, "%s", describeWithdrawal(image, w)).
			Advise("Rebuild the image or use a different one")
	}
	return nil
}

// checkImage returns an error if an instance can't start because its image is withdrawn.
func (v View) checkImage(inst *model.Instance) error {
	if w := v.WithdrawnImage(inst.Spec.ImageDigest); w != nil {
		why := describeWithdrawal(inst.Spec.Image, w)
		return model.Errorf(model.CodeConflict, "can't start %s: %s", inst.Name, why).
			Advise("To switch to the current image and keep your files: `%s`", inst.UpdateCommand())
	}
	return nil
}

// WithdrawnImage returns the withdrawal record for a digest, or nil if it isn't withdrawn.
func (v View) WithdrawnImage(digest string) *model.WithdrawnImage {
	return withdrawnImages.Get(v.txn, "id", digest)
}

// WithdrawnImages returns all withdrawals, sorted by digest.
func (v View) WithdrawnImages() iter.Seq[*model.WithdrawnImage] {
	return withdrawnImages.Scan(v.txn, "id")
}

// ActiveRunsWith returns the active runs that use the image with this digest.
func (v View) ActiveRunsWith(digest string) iter.Seq[*model.Run] {
	return memdb.Filter(runs.Scan(v, "node"), func(r *model.Run) bool {
		return r.Phase.IsActive() && r.Spec.ImageDigest == digest
	})
}
