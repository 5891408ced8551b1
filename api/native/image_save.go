package native

import (
	"context"

	"berth/api"
	"berth/api/images"
	"berth/model"
	"berth/state"
)

type saveImageInput struct {
	InstanceTarget
	Body model.SaveImageRequest
}

func registerSaveImage(r *api.Router) {
	api.AddObject(r, "POST /instances/{id}/image", "save-image",
		"Save an instance's root filesystem as an image that you own. Also works for stopped instances and finished jobs",
		saveImage, api.ReturnCreated)
}

func saveImage(ctx context.Context, v *api.View, in *saveImageInput) (*model.ImageOnNode, error) {
	// A process inside an instance can save that instance with its run token (the credential that berth gives each
	// container). The token doesn't count as the owner, so FindOwnInstance returns the instance along with an error.
	// That's why this case comes before the error check.
	inst, err := v.FindOwnInstance(in.ID, in.Ref())
	callerIsInside := inst != nil && v.Caller.Run != "" && inst.Run == v.Caller.Run
	if callerIsInside {
		return saveCaller(ctx, v, inst, in.Body)
	}
	if err != nil {
		return nil, err
	}

	files, err := findFiles(ctx, v, &filesInput{
		ContainerTarget: ContainerTarget{InstanceTarget: in.InstanceTarget},
		Path:            "/",
	})
	if err != nil {
		return nil, err
	}

	container := images.Container{
		Instance: inst,
		Node:     v.Node(files.run.Node),
		Agent:    files.agent,
		Spec:     &files.run.Spec,
		Open:     files.open,
	}

	// If the container isn't running, its root filesystem is read from the volume, on the volume's node.
	if !files.inContainer() {
		isArrayTask := inst.Array != ""
		if isArrayTask {
			return nil, model.Errorf(model.CodeConflict,
				"can't save %s as an image: a task can only be saved while it's running", inst.Name)
		}
		container.Node = v.Node(v.Volume(files.objectID).Node)
	}

	// Enter records the access in the audit log if the instance belongs to another user.
	ctx, cancel, err := v.Enter(ctx, files.objectID, state.EnterToRead)
	if err != nil {
		return nil, err
	}
	defer cancel()

	return images.Save(ctx, v, container, in.Body)
}

// saveCaller saves the container that sent the request. That's the only thing a run token can do to its own instance.
func saveCaller(
	ctx context.Context, v *api.View, inst *model.Instance, r model.SaveImageRequest,
) (*model.ImageOnNode, error) {
	run := v.Run(inst.Run)
	agent, err := v.Service.Cluster.Node(run.Node)
	if err != nil {
		return nil, err
	}

	ctx, cancel := v.WithShutdown(ctx)
	defer cancel()

	files := &instanceFiles{run: run}
	container := images.Container{
		Instance: inst,
		Node:     v.Node(run.Node),
		Agent:    agent,
		Spec:     &run.Spec,
		Open:     files.open,
	}
	return images.Save(ctx, v, container, r)
}
