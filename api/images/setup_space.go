package images

import (
	"context"
	"time"

	"berth/api"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
	"berth/state"
)

// A setup is a job that runs the setup commands in berth.yaml, and is then saved as an image. That can take many
// minutes, so users should hear beforehand if the image won't fit. Before a client submits a setup, it sends a dry
// run, which returns a plan for the job. This file asks the planned node how much space is free, and adds any problem
// to the plan.
//
// The image's size isn't known yet. The setup is therefore refused only if the node has no space at all. If the node
// has little space, the user gets a warning.

const (
	// largeSetupBytes is about what installing PyTorch with CUDA writes to a setup's volume. Its image takes as much
	// again: 3 GiB compressed, and 6 GiB unpacked.
	largeSetupBytes = 10 << 30

	// largeUpdateBytes is the same for an update, which is a setup that runs on an earlier setup's image. An update is
	// discarded if it rewrites more than a tenth of that image.
	largeUpdateBytes = largeSetupBytes / 10

	// spaceTimeout keeps a slow node from holding up every command that has a setup.
	spaceTimeout = 2 * time.Second
)

// CheckSetupSpace adds a refusal or a warning to the plan of a setup job, if its node is short of space for the image.
// It adds neither if it's unknown where the job would run, or if the node doesn't answer.
func CheckSetupSpace(ctx context.Context, v *api.View, job *model.Instance, build *model.SetupBuild) {
	plan := job.Plan
	node := v.Node(plan.Placement.Node)
	if node == nil {
		return
	}

	space, err := askForSpace(ctx, v, node, job)
	switch {
	case err == nil:
		plan.SetupWarning = warnOfLittleSpace(node.Name, space, build, job.Resources.StorageMiB<<20)
	case model.IsOutOfImageSpace(err):
		plan.SetupRefusal = message.Of(err)
	}
}

// askForSpace returns the space that a node has for a setup's image, after the evictions that SaveSetup would make.
func askForSpace(ctx context.Context, v *api.View, node *model.Node, job *model.Instance) (oci.Space, error) {
	agent, err := v.Service.Cluster.Node(node.ID)
	if err != nil {
		return oci.Space{}, err
	}

	owner := oci.Scope{Workspace: job.Workspace, Owner: job.Owner}
	image := setupcache.ImageName(model.Slugify(job.Spec.Image), "new") // the job has no ID yet
	request := oci.SpaceRequest{Name: owner.StoredName(image), Needed: state.NeededImages(v, node, owner)}
	for _, name := range unusedSetups(v, owner) {
		request.Evictable = append(request.Evictable, name.Reference)
	}

	ctx, cancel := context.WithTimeout(ctx, spaceTimeout)
	defer cancel()
	return agent.SpaceForSave(ctx, request)
}

// warnOfLittleSpace returns a warning if a large setup couldn't be saved in the given space, or else the zero value.
// storageBytes is the size of the setup's volume, which limits how large it can get.
func warnOfLittleSpace(node string, space oci.Space, build *model.SetupBuild, storageBytes int64) message.Text {
	imageBytes := min(storageBytes, largeSetupBytes)
	if build.IsUpdate() {
		imageBytes = min(storageBytes, largeUpdateBytes)
	}

	// The volume is usually on the same disk, and keeps its files until the image is saved.
	diskBytes := 2 * imageBytes

	switch {
	case space.DiskBytes < diskBytes:
		return message.New("the setup's image may not fit: node %s can spare %s of disk space, and a large setup needs %s",
			node, words.Bytes(space.DiskBytes), words.Bytes(diskBytes)).
			Advise("To make space, delete instances that you no longer need, or images: `berth image rm IMAGE`")
	case space.QuotaBytes < imageBytes:
		return message.New("the setup's image may not fit: %s of your image quota is left on node %s, "+
			"and a large setup needs %s", words.Bytes(space.QuotaBytes), node, words.Bytes(imageBytes)).
			Advise("To remove an image: `berth image rm IMAGE`")
	}
	return message.Text{}
}
