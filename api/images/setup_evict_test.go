package images

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/api/apitest"
	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
	"berth/state"
	"berth/state/statetest"
)

// fullAgent is a node whose disk is short of space. Each of its old images takes oldImageMiB.
type fullAgent struct {
	model.NodeService
	spareMiB int64 // negative if less than the minimum is free
	imageMiB int64 // what the new image really needs
	removed  []string
}

const oldImageMiB = 100

func (a *fullAgent) SaveImage(_ context.Context, instruction model.SaveInstruction) (model.SavedImage, error) {
	if a.spareMiB < a.imageMiB {
		return model.SavedImage{}, model.NewImageSpaceError("a", instruction.Name, "the disk is full")
	}
	return model.SavedImage{}, nil
}

func (a *fullAgent) SpaceForSave(_ context.Context, request oci.SpaceRequest) (oci.Space, error) {
	spareMiB := a.spareMiB + oldImageMiB*int64(len(request.Evictable))
	if spareMiB < 0 {
		return oci.Space{}, model.NewImageSpaceError("a", request.Name, "the disk is full")
	}
	return oci.Space{DiskBytes: spareMiB << 20, QuotaBytes: 1 << 40}, nil
}

func (a *fullAgent) RemoveImage(_ context.Context, reference string, _ ...string) error {
	a.removed = append(a.removed, reference)
	a.spareMiB += oldImageMiB
	return nil
}

func TestSaveEvictsOnlyWhatHelps(t *testing.T) {
	for name, test := range map[string]struct {
		onNode, elsewhere int // unused images
		spareMiB          int64
		volumeMiB         int64
		imageMiB          int64

		wantEvicted int
		wantError   string
	}{
		"other files fill the disk": {
			onNode: 2, spareMiB: -1600, volumeMiB: 50, imageMiB: 50, wantError: "conflict: not enough disk space",
		},
		"the image is too large": {
			onNode: 2, spareMiB: 10, volumeMiB: 211, imageMiB: 211, wantError: "conflict: not enough disk space",
		},
		"the image just fits":   {onNode: 2, spareMiB: 10, volumeMiB: 210, imageMiB: 210, wantEvicted: 2},
		"one eviction will do":  {onNode: 6, spareMiB: -10, volumeMiB: 50, imageMiB: 50, wantEvicted: 1},
		"images on other nodes": {elsewhere: 2, volumeMiB: 50, imageMiB: 50, wantError: "conflict: not enough"},
		"the estimate is too low": {
			onNode: 2, volumeMiB: 150, imageMiB: 250, wantEvicted: 2,
			wantError: "conflict: removed 2 unused setup images to make room; the save still failed: not enough",
		},
		"the size isn't reported yet": {onNode: 2, imageMiB: 50, wantError: "unavailable: not enough"},
		"too many images":             {onNode: maxUnusedSetups, spareMiB: 50, imageMiB: 50, wantEvicted: 1},
		"too many images, but the save fails": {
			onNode: maxUnusedSetups, spareMiB: -1600, volumeMiB: 50, imageMiB: 50, wantError: "conflict: not enough",
		},
	} {
		t.Run(name, func(t *testing.T) {
			v, workspace := viewWithSecrets(t)
			owner := oci.Scope{Workspace: workspace, Owner: apitest.Admin}
			node := *v.Node(apitest.NodeID)
			node.Images = slices.Clone(node.Images)

			for i := range test.onNode + test.elsewhere {
				image := setupcache.ImageName("demo", fmt.Sprint("job", i))
				named := state.NamedImage{Reference: image, Digest: apitest.Digest, Setup: &model.SetupImage{Key: "k"}}
				command := setImageNames(owner, []state.NamedImage{named})
				_, err := v.Service.Cluster.Propose(t.Context(), command, statetest.Admin(apitest.Admin))
				if err != nil {
					t.Fatal(err)
				}
				if i < test.onNode {
					node.Images = append(node.Images, model.NodeImage{Reference: owner.StoredName(image)})
				}
			}
			v.View = v.Service.Cluster.View()

			agent := &fullAgent{spareMiB: test.spareMiB, imageMiB: test.imageMiB}
			container := Container{
				Instance: &model.Instance{Workspace: workspace, Owner: apitest.Admin},
				Node:     &node,
				Agent:    agent,
				Spec:     &model.RunSpec{Image: "demo", ImageDigest: apitest.Digest},
				Open:     func(context.Context) (string, error) { return "container", nil },
			}
			_, _, err := saveWithEviction(t.Context(), v, container, nil /* env */, test.volumeMiB<<20)

			got := ""
			if err != nil {
				got = fmt.Sprintf("%s: %s", model.CodeOf(err), model.ErrorOf(err).Message)
			}
			if !strings.HasPrefix(got, test.wantError) || (got == "") != (test.wantError == "") {
				t.Errorf("got error %q, want %q", got, test.wantError)
			}
			if len(agent.removed) != test.wantEvicted {
				t.Errorf("evicted %q, want %d images", agent.removed, test.wantEvicted)
			}
		})
	}
}
