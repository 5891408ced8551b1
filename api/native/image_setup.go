package native

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/images"
	"berth/internal/retry"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// A setup job runs the setup commands in berth.yaml. When it has finished, the leader saves its container as an image.
// That happens here rather than in package leader, because it shares nearly all of its code with `berth image save`.
// The cluster's state says which saves are still due, so a new leader simply starts them over.

const (
	// leaderCheckInterval is how soon SaveSetups notices that this server has gained or lost the leadership.
	leaderCheckInterval = 2 * time.Second

	// saveRetryDelay is the pause between attempts to save an image.
	saveRetryDelay = time.Second

	// maxSaveAttempts limits the failures of one save. An unavailable node or leader doesn't count.
	maxSaveAttempts = 3

	// maxUnavailable is how long a save is retried after it first finds its node or the leader unavailable. That's
	// enough for a reboot.
	maxUnavailable = 15 * time.Minute
)

// SaveSetups saves the images of finished setup jobs whenever this server is the leader, until ctx is done.
func SaveSetups(ctx context.Context, s *api.Service) error {
	var savers sync.WaitGroup
	defer savers.Wait()

	cancels := map[string]context.CancelFunc{} // stops each save in progress; keyed by saveKey
	for ctx.Err() == nil {
		view := s.Cluster.View()

		// Find the saves that are due. There are none unless this server is the leader.
		wanted := map[string]*model.Instance{}
		if s.Cluster.Status().Leader == s.NodeID {
			for job := range view.SetupsToSave() {
				wanted[saveKey(job)] = job
			}
		}

		// Cancel the saves that are no longer due, and start the new ones.
		for key, cancel := range cancels {
			if wanted[key] == nil {
				cancel()
				delete(cancels, key)
			}
		}
		for key, job := range wanted {
			if cancels[key] == nil {
				saveCtx, cancel := context.WithCancel(ctx)
				cancels[key] = cancel
				savers.Go(func() { finishSetup(saveCtx, s, job) })
			}
		}

		waitCtx, cancel := context.WithTimeout(ctx, leaderCheckInterval)
		_ = view.Wait(waitCtx, state.TopicInstances) // a timeout is a reason to look again too
		cancel()
	}
	return nil
}

// saveKey identifies a request to save a job. Retrying a failed save changes the job's status, and so the key.
func saveKey(job *model.Instance) string { return fmt.Sprint(job.Run, " ", job.Since.UnixNano()) }

// finishSetup tries to save a job's image until the state has recorded the outcome, or ctx is done.
func finishSetup(ctx context.Context, s *api.Service, job *model.Instance) {
	submitter := access.Principal{
		User:      job.Owner,
		Role:      model.RoleMember,
		Workspace: job.Workspace,
		Instance:  job.Parent,
	}

	var attempts saveAttempts
	for {
		v := &api.View{View: s.Cluster.View(), Service: s, Caller: submitter}
		err := saveSetup(ctx, v, job)
		if err == nil || ctx.Err() != nil {
			return
		}

		// If the setup's own commands failed, the save gets only one attempt. Such a setup often has nothing to save,
		// and its user is waiting to hear of the failure.
		optional := images.HasFailedRun(v, job)

		// A node that's down causes the same error every second, so log that only once.
		repeated := model.CodeOf(err) == model.CodeUnavailable && !attempts.unavailableSince.IsZero()
		if !optional && !repeated {
			s.Log.Warn("can't save setup image", "job", job.ID, "err", err)
		}

		// If it's time to give up, record the failure in the state.
		why := attempts.add(err, time.Now())
		if optional {
			why = model.ErrorOf(err).Message
		}
		if giveUp := why != ""; giveUp {
			failure := &state.FinishSetup{Job: job.ID, Run: job.Run, Failure: why}
			if err := images.ProposeAsLeader(ctx, v, failure); err == nil {
				return
			}
		}

		if !retry.Sleep(ctx, saveRetryDelay, nil) {
			return
		}
	}
}

// saveAttempts decides when to give up on a save.
type saveAttempts struct {
	failures         int       // errors other than CodeUnavailable
	unavailableSince time.Time // time of the first CodeUnavailable, or zero
}

// add records a failed attempt. It returns why the save has failed, or "" if it's worth another attempt.
func (a *saveAttempts) add(err error, now time.Time) (why string) {
	problem := model.ErrorOf(err)
	if problem.Code == model.CodeUnavailable {
		if a.unavailableSince.IsZero() {
			a.unavailableSince = now
		}
		if now.Sub(a.unavailableSince) < maxUnavailable {
			return ""
		}
		return "gave up after " + words.Duration(maxUnavailable) + ": " + problem.Message
	}

	// A lack of space is final right away, because SaveSetup has already made any evictions that could help.
	a.failures++
	if a.failures >= maxSaveAttempts || model.IsOutOfImageSpace(err) {
		return problem.Message
	}
	return ""
}

// saveSetup makes one attempt to save a job's image.
func saveSetup(ctx context.Context, v *api.View, job *model.Instance) (err error) {
	// Turn a panic into an error. Every new leader repeats the save, so a bug would otherwise crash each one in turn.
	defer func() {
		if p := recover(); p != nil {
			v.Log.Error("panic while saving a setup image", "job", job.ID, "panic", p, "stack", string(debug.Stack()))
			err = model.Errorf(model.CodeInternal, "internal error: %v", p)
		}
	}()

	// Don't wait for a fenced node as for one that's merely unavailable. An operator has confirmed that it's off.
	if node := nodeOfSetup(v, job); node != nil && !node.Reachable && !node.FencedAt.IsZero() {
		return model.Errorf(model.CodeConflict, "node %s was fenced", node.Name)
	}

	files, err := findFilesOnDisk(v, job)
	if err != nil {
		return err
	}
	return images.SaveSetup(ctx, v, images.Container{
		Instance: job,
		Node:     v.Node(v.Volume(files.objectID).Node),
		Agent:    files.agent,
		Spec:     &files.run.Spec,
		Open:     files.open,
	})
}

// nodeOfSetup returns the node that has a setup job's files, or nil if there is none.
func nodeOfSetup(v *api.View, job *model.Instance) *model.Node {
	volume := v.Volume(job.Volume)
	if volume == nil {
		return nil
	}
	return v.Node(volume.Node)
}

// addSaveProgress adds the progress of a save to the message of a setup job, or of an instance that's waiting for one.
// inst is the stored instance, and out is the copy for the client.
func addSaveProgress(v *api.View, inst, out *model.Instance) {
	job := inst
	if inst.Reason == model.ReasonWaitingForDependency {
		job = v.Instance(inst.Spec.AwaitedSetup())
	}
	if job == nil || !job.IsSavingImage() {
		return
	}

	progress := describeSaveProgress(v, job)
	out.Message += progress
	if out.Cause != "" {
		out.Cause += progress
	}
}

// describeSaveProgress returns the text to append to the message of a save, or "" if nothing is known.
func describeSaveProgress(v *api.View, job *model.Instance) string {
	node := nodeOfSetup(v, job)
	if node == nil {
		return ""
	}
	if !node.Reachable {
		return " (waiting for unreachable node " + node.Name + ")"
	}

	if p, saving := askPullProgress(v, node.ID, images.NameBeingSaved(v, job)); saving {
		return " (" + words.Bytes(p.DoneBytes) + " written)"
	}
	return ""
}
