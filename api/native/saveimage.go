package native

import (
	"context"
	"slices"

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
	container := images.Container{Instance: inst, Agent: files.agent, Open: files.open}
	if files.disk == nil {
		run := v.Run(files.run)
		container.Node, container.Spec = v.Node(run.Node), &run.Spec
	} else {
		container.Node = v.Node(v.Volume(files.objectID).Node)
		container.Spec = &model.RunSpec{Image: files.disk.Image.Reference, ImageDigest: files.disk.Image.Digest, VolumePath: files.disk.VolumePath}
		if err := checkRootIsKept(inst, v.Run(files.run), container.Node, files.disk); err != nil {
			return nil, err
		}
	}
	ctx, cancel, err := v.Enter(ctx, files.objectID, state.EnterToRead)
	if err != nil {
		return nil, err
	}
	defer cancel()
	return images.Save(ctx, v, container, in.Body)
}

// checkRootIsKept refuses a disk that would be opened without the changes of its last run to the root file system. last
// may be nil.
func checkRootIsKept(inst *model.Instance, last *model.Run, node *model.Node, disk *model.StoredDisk) error {
	switch {
	case inst.Array != "":
		return model.Errorf(model.CodeConflict, "%s has ended, and only single jobs keep what they have installed: save a single job", inst.Name)
	case last == nil || slices.ContainsFunc(node.Images, func(i model.NodeImage) bool { return i.Digest == last.Spec.ImageDigest }):
		return nil
	case disk.IsOfJob || disk.Image.Digest != last.Spec.ImageDigest: // the node would use another image
		return model.Errorf(model.CodeConflict, "%s can't be saved, because node %s doesn't have the image %s of its last run any more: run it again first",
			inst.Name, node.Name, last.Spec.Image)
	}
	return nil
}
