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
		"Save what is installed in an instance as an image of the caller. The instance may be stopped, or be a job that has ended",
		saveImage, api.ReturnCreated)
}

func saveImage(ctx context.Context, v *api.View, in *saveImageInput) (*model.ImageOnNode, error) {
	inst, err := v.FindOwnInstance(in.ID, in.Ref())
	if err != nil {
		return nil, err
	}
	files, err := findFiles(ctx, v, &filesInput{ContainerTarget: ContainerTarget{InstanceTarget: in.InstanceTarget}, Path: "/"})
	if err != nil {
		return nil, err
	}
	container := images.Container{Instance: inst, Node: v.Node(files.run.Node), Agent: files.agent, Spec: &files.run.Spec, Open: files.open}
	if files.disk != nil {
		if inst.Array != "" {
			return nil, model.Errorf(model.CodeConflict, "%s has ended, and only single jobs keep what they have installed: save a single job", inst.Name)
		}
		container.Node = v.Node(v.Volume(files.objectID).Node)
	}
	ctx, cancel, err := v.Enter(ctx, files.objectID, state.EnterToRead)
	if err != nil {
		return nil, err
	}
	defer cancel()
	return images.Save(ctx, v, container, in.Body)
}
