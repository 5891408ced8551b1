package native

import (
	"cmp"
	"context"

	"berth/api"
	"berth/api/images"
	"berth/model"
	"berth/state"
)

type startInput struct {
	InstanceTarget
	FreshVolume bool `query:"fresh_volume" doc:"start with a new volume that is empty except for the job's upload; the current volume is detached and its storage policy applies; by default, a job keeps it until the job is deleted"`
	FreshRoot   bool `query:"fresh_root" doc:"reset the root filesystem (keeps the data directory)"`
	PullOption
}

type restartInput struct {
	InstanceTarget
	PullOption
}

// PullOption is the pull parameter of requests that start an instance.
type PullOption struct {
	Pull bool `query:"pull" doc:"pull the latest version of the image and reset the root filesystem (keeps the data and home directories)"`
}

type keepInput struct {
	InstanceTarget
	Body model.KeepRequest
}

func registerInstanceActions(r *api.Router) {
	api.AddObject(r, "POST /instances/{id}/start", "start-instance",
		"Start a stopped or failed instance", startInstance, api.Conditional)
	api.AddObject(r, "POST /instances/{id}/stop", "stop-instance",
		"Stop an instance", onInstance(StopCommand), api.Conditional)
	api.AddObject(r, "POST /instances/{id}/sleep", "sleep-instance",
		"Put a service to sleep until its next request", onInstance(sleepCommand), api.Conditional)
	api.AddObject(r, "POST /instances/{id}/restart", "restart-instance",
		"Restart an instance", restartInstance, api.Conditional)
	api.AddObject(r, "POST /instances/{id}/keep", "keep-instance",
		"Postpone the idle timeout and automatic deletion of an instance, job, array or gang",
		keepInstance, api.Conditional)
	api.AddObject(r, "DELETE /instances/{id}", "delete-instance",
		"Delete an instance, job or array task. Its ID remains valid until its run has finished",
		onInstance(DeleteCommand), api.Conditional)
}

// A CommandBuilder returns the Raft command that changes an instance. It's called after the caller's permissions have
// been checked.
type CommandBuilder func(ctx context.Context, v *api.View, inst *model.Instance) (state.Command, error)

// StartCommand builds the command that starts an instance with the image version that it already has.
func StartCommand(ctx context.Context, v *api.View, inst *model.Instance) (state.Command, error) {
	if err := images.CheckKept(ctx, v, inst); err != nil {
		return nil, err
	}
	return &state.StartInstance{ID: inst.ID}, nil
}

// chooseDigest returns the image digest to start an instance with. Without Pull, it checks that the instance's current
// image can still be used, and returns an empty string to keep that image.
func (o PullOption) chooseDigest(ctx context.Context, v *api.View, inst *model.Instance) (string, error) {
	if !o.Pull {
		return "", images.CheckKept(ctx, v, inst)
	}
	return images.Update(ctx, v, inst)
}

// StopCommand builds the command that stops an instance.
func StopCommand(_ context.Context, _ *api.View, inst *model.Instance) (state.Command, error) {
	return &state.StopInstance{ID: inst.ID}, nil
}

func sleepCommand(_ context.Context, _ *api.View, inst *model.Instance) (state.Command, error) {
	return &state.SleepService{ID: inst.ID}, nil
}

func restartInstance(ctx context.Context, v *api.View, in *restartInput) (*model.Instance, error) {
	restart := func(ctx context.Context, v *api.View, inst *model.Instance) (state.Command, error) {
		digest, err := in.chooseDigest(ctx, v, inst)
		if err != nil {
			return nil, err
		}
		return &state.RestartInstance{ID: inst.ID, ImageDigest: digest}, nil
	}
	return changeInstance(ctx, v, &in.InstanceTarget, restart)
}

// DeleteCommand builds the command that deletes an instance.
func DeleteCommand(_ context.Context, _ *api.View, inst *model.Instance) (state.Command, error) {
	return &state.DeleteInstance{ID: inst.ID, IsTask: inst.IsTask()}, nil
}

// FinalDeleteCommand is like DeleteCommand, but an instance with the "delete" storage policy leaves no data behind.
// It's for the APIs that make that promise.
func FinalDeleteCommand(_ context.Context, _ *api.View, inst *model.Instance) (state.Command, error) {
	return &state.DeleteInstance{ID: inst.ID, IsFinal: true}, nil
}

// ChangeInstance proposes a command for the instance with the given ID. It's for the APIs that mimic other products, so
// unlike berth's own routes, it doesn't accept an instance's name.
func ChangeInstance(ctx context.Context, v *api.View, id string, command CommandBuilder) (*model.Instance, error) {
	onlyByID := func(ctx context.Context, v *api.View, inst *model.Instance) (state.Command, error) {
		if inst.ID != model.CanonicalID(id) {
			return nil, model.Errorf(model.CodeNotFound, "instance with ID %q not found", id)
		}
		return command(ctx, v, inst)
	}
	return changeInstance(ctx, v, &InstanceTarget{Target: api.Target{ID: id}}, onlyByID)
}

// onInstance returns a handler that proposes a command for the instance in the path.
func onInstance(command CommandBuilder) func(context.Context, *api.View, *InstanceTarget) (*model.Instance, error) {
	return func(ctx context.Context, v *api.View, in *InstanceTarget) (*model.Instance, error) {
		return changeInstance(ctx, v, in, command)
	}
}

// changeInstance finds an instance, checks the caller's permissions, and then builds and proposes a command. For a
// replay (a retry with the same Idempotency-Key), it returns the instance from the first request instead.
func changeInstance(
	ctx context.Context, v *api.View, in *InstanceTarget, command CommandBuilder,
) (*model.Instance, error) {
	// The order matters. Find goes first because it refreshes a stale view, which may lack the first request's result.
	// But its error only counts if this isn't a replay, because the first request may have deleted the instance.
	inst, findErr := in.Find(v)
	if replayed, err := replayedInstance(ctx, v, &model.Instance{}); replayed != nil || err != nil {
		return replayed, err
	}
	if findErr != nil {
		return nil, findErr
	}

	// The state checks ownership too, but that's too late: building the command may contact a registry.
	if err := v.CheckControl(inst); err != nil {
		return nil, err
	}

	cmd, err := command(ctx, v, inst)
	if err != nil {
		return nil, err
	}

	res, err := v.Propose(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return instanceOrDeleted(v, cmp.Or(res.Object, inst.ID), inst), nil
}

func startInstance(ctx context.Context, v *api.View, in *startInput) (*model.Instance, error) {
	start := func(ctx context.Context, v *api.View, inst *model.Instance) (state.Command, error) {
		inArray := inst.JobArray != nil || inst.Array != ""
		if in.FreshRoot && inArray && !in.FreshVolume {
			return nil, model.Errorf(model.CodeConflict, "can't reset the root filesystem of %s: tasks don't support that", inst.Name).
				Advise("To start with an empty volume: `berth start %s --fresh-volume`", inst.Name)
		}
		if in.FreshVolume {
			if err := checkCodeExists(ctx, v, inst); err != nil {
				return nil, err
			}
		}

		digest, err := in.chooseDigest(ctx, v, inst)
		if err != nil {
			return nil, err
		}
		if in.FreshRoot {
			if err := checkFreshRoot(inst, digest); err != nil {
				return nil, err
			}
		}
		return &state.StartInstance{
			ID:           inst.ID,
			ImageDigest:  digest,
			FreshVolume:  in.FreshVolume,
			FreshRoot:    in.FreshRoot,
			KeepsResults: in.FreshVolume,
		}, nil
	}
	return changeInstance(ctx, v, &in.InstanceTarget, start)
}

func keepInstance(ctx context.Context, v *api.View, in *keepInput) (*model.Instance, error) {
	until, err := model.StoredTime("until", in.Body.Until)
	if err != nil {
		return nil, err
	}

	keep := func(_ context.Context, _ *api.View, inst *model.Instance) (state.Command, error) {
		return &state.KeepInstance{ID: inst.ID, Until: until, Undo: in.Body.Undo}, nil
	}
	return changeInstance(ctx, v, &in.InstanceTarget, keep)
}

// instanceOrDeleted returns an instance after a change. If the instance is gone, it returns a copy of lastKnown with
// the status DELETED.
func instanceOrDeleted(v *api.View, id string, lastKnown *model.Instance) *model.Instance {
	if inst := v.Instance(id); inst != nil {
		return presentWithPrice(v, inst)
	}
	return presentWithPrice(v, asDeleted(lastKnown))
}

// replayedInstance returns the instance from an earlier request with the same Idempotency-Key, or nil if there was no
// such request. If that instance has since been deleted, it returns lastKnown with the IDs from the first response.
func replayedInstance(ctx context.Context, v *api.View, lastKnown *model.Instance) (*model.Instance, error) {
	earlier, err := v.ReplayedResult(ctx)
	if earlier == nil || err != nil {
		return nil, err
	}

	inst := v.Instance(earlier.Object)
	switch {
	case inst == nil:
		lastKnown.ID = earlier.Object
		lastKnown.Run = earlier.Run
		inst = asDeleted(lastKnown)
	case !v.CanSee(inst.Workspace):
		return nil, model.Errorf(model.CodeNotFound, "instance %q not found", earlier.Object).
			Advise("To list instances: `berth ps -a`")
	}
	return PresentInstance(v, inst), nil
}

// asDeleted returns a copy of an instance with status DELETED.
func asDeleted(inst *model.Instance) *model.Instance {
	deleted := *inst
	deleted.Desired = model.DesiredDeleted
	deleted.Status = model.StatusDeleted
	deleted.Access = nil
	deleted.Reason = "deleted"
	deleted.Message = model.MessageGone

	// A deleted instance's kind may be unknown, but responses have to include one.
	deleted.Kind = cmp.Or(deleted.Kind, model.KindInteractive)
	return &deleted
}
