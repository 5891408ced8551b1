package images

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"berth/api"
	"berth/internal/words"
	"berth/model"
	"berth/model/oci"
	"berth/state"
	"berth/state/memdb"
)

// A new setup image can evict its owner's unused ones, either because there are too many or because it needs their
// space. A finished job can't restart without its image, so nothing is evicted for a save that's bound to fail.

// maxUnusedSetups is how many setup images a member keeps in a workspace, besides those that instances need.
const maxUnusedSetups = 10

// maxPartialSetups is how many partial images a member keeps in a workspace.
const maxPartialSetups = 3

// saveWithEviction saves a setup's container on its node, and evicts unused setup images as needed. notices holds what
// the user should know about the save. If the save fails after an eviction, the error says so.
//
// imageBytes is the result of estimateImageBytes.
func saveWithEviction(
	ctx context.Context, v *api.View, c Container, env []string, imageBytes int64,
) (image model.NodeImage, notices []string, err error) {
	e := newEviction(v, c)
	saved, err := e.save(ctx, env, imageBytes)
	if err != nil {
		return image, nil, e.explainFailure(err)
	}

	for len(e.unused) > e.maxKept {
		e.evict(ctx, e.unused[0])
	}

	if notice := noticeForSave(&saved, c.Spec.DataDir()); notice != "" {
		notices = append(notices, notice)
	}
	if len(e.stranded) > 0 {
		notices = append(notices, e.describe())
	}
	return saved.Image, notices, nil
}

// estimateImageBytes returns the size of the files on a setup's volume, which is about what its image takes. It returns
// 0 until the node has reported that size, which it does when it unmounts the volume after the run.
func estimateImageBytes(v *api.View, job *model.Instance) int64 {
	volume := v.Service.Cluster.View().Volume(job.Volume) // the report is often newer than v
	if volume == nil {
		return 0
	}
	return volume.IdleMiB << 20
}

// eviction tracks the images that one save can evict, and what it has evicted so far.
type eviction struct {
	view      *api.View
	container Container
	owner     oci.Scope

	unused  []*model.ImageName // the remaining candidates, in the order of eviction
	maxKept int                // how many of them can stay once the new image exists

	evicted  int
	stranded []string // finished jobs that can't restart, because their image was evicted
}

func newEviction(v *api.View, c Container) *eviction {
	owner := oci.Scope{Workspace: c.Instance.Workspace, Owner: c.Instance.Owner}
	e := &eviction{
		view:      v,
		container: c,
		owner:     owner,
		unused:    unusedSetups(v, owner),
		maxKept:   maxUnusedSetups - 1, // the new image is unused too
	}

	// A partial image must not push out one that jobs can use, so it only evicts other partial images.
	if HasFailedRun(v, c.Instance) {
		e.unused = slices.DeleteFunc(e.unused, isCompleteSetup)
		e.maxKept = maxPartialSetups - 1
	}
	return e
}

// save saves the container. If the node is out of space and evictions can change that, it makes them and tries again.
func (e *eviction) save(ctx context.Context, env []string, imageBytes int64) (model.SavedImage, error) {
	stored := NameBeingSaved(e.view, e.container.Instance)
	for {
		saved, err := saveOnNode(ctx, e.view, e.container, stored, env)
		if !model.IsOutOfImageSpace(err) || len(e.unused) == 0 {
			return saved, err
		}

		if sizeUnknown := imageBytes == 0; sizeUnknown {
			// The node's report is on its way, and this code makes the leader try again.
			return saved, &model.Error{Code: model.CodeUnavailable, Text: model.ErrorOf(err).Text}
		}

		victims := e.chooseVictims(ctx, stored, imageBytes)
		if len(victims) == 0 {
			return saved, err
		}
		for _, name := range victims {
			e.evict(ctx, name)
		}
	}
}

// chooseVictims returns the fewest of the next candidates whose eviction leaves imageBytes on the node. It returns
// none if even all of them aren't enough, or if the node can't tell.
func (e *eviction) chooseVictims(ctx context.Context, stored string, imageBytes int64) (victims []*model.ImageName) {
	node := e.container.Node
	request := oci.SpaceRequest{Name: stored, Needed: state.NeededImages(e.view, node, e.owner)}

	for _, name := range e.unused {
		// An image that's only on other nodes frees nothing here.
		onNode := slices.ContainsFunc(node.Images, func(i model.NodeImage) bool { return i.Reference == name.Reference })
		if !onNode {
			continue
		}

		victims = append(victims, name)
		request.Evictable = append(request.Evictable, name.Reference)
		space, err := e.container.Agent.SpaceForSave(ctx, request)
		if err == nil && min(space.DiskBytes, space.QuotaBytes) >= imageBytes {
			return victims
		}
	}
	return nil
}

// evict removes a candidate, unless the state refuses because something needs it. Other nodes delete their copies
// later.
func (e *eviction) evict(ctx context.Context, name *model.ImageName) {
	e.unused = slices.DeleteFunc(e.unused, func(other *model.ImageName) bool { return other == name })

	_, image := oci.CutScope(name.Reference)
	removal := setImageNames(e.owner, []state.NamedImage{{Reference: image}})
	if err := ProposeAsLeader(ctx, e.view, removal); err != nil {
		return
	}
	_ = e.container.Agent.RemoveImage(ctx, name.Reference) // this node may not have it

	e.evicted++
	for job := range e.view.FinishedJobsOf(name) {
		if !job.IsPart() {
			e.stranded = append(e.stranded, job.Name)
		}
	}
}

// describe says what has been evicted.
func (e *eviction) describe() string {
	text := fmt.Sprintf("removed %s to make room", words.Count(e.evicted, "unused setup image"))
	if len(e.stranded) > 0 {
		text += ", so these finished jobs can no longer be restarted: " + listPaths("", e.stranded)
	}
	return text
}

// explainFailure adds the evictions, if any, to the error of a failed save. They come first, because the state cuts
// off a long message.
func (e *eviction) explainFailure(err error) error {
	if e.evicted == 0 {
		return err
	}
	failure := model.ErrorOf(err)
	return &model.Error{Code: failure.Code, Text: failure.Prefix("%s; the save still failed: ", e.describe())}
}

// isCompleteSetup reports whether a setup image comes from a setup that succeeded. A partial image has no key.
func isCompleteSetup(name *model.ImageName) bool { return name.Setup.Key != "" }

// unusedSetups returns the setup images that no instance needs and that the caller can evict, in the order of eviction.
func unusedSetups(v *api.View, owner oci.Scope) []*model.ImageName {
	unused := slices.DeleteFunc(v.SetupImages(owner), func(n *model.ImageName) bool {
		inUse := memdb.First(state.ImageUsers(v, n)) != nil

		// An instance can only evict its own images, so that a container can't push out its owner's.
		fromInside := v.Caller.Instance != ""
		return inUse || (fromInside && n.SavedBy != v.Caller.Instance)
	})

	// Images that were saved from inside an instance go first. Within each group, the least recently used image goes
	// first, which is the one that expires soonest.
	group := func(n *model.ImageName) int {
		if savedFromInside := n.SavedBy != ""; savedFromInside {
			return 0
		}
		return 1
	}
	slices.SortFunc(unused, func(a, b *model.ImageName) int {
		return cmp.Or(cmp.Compare(group(a), group(b)), a.ExpiresAt.Compare(b.ExpiresAt))
	})
	return unused
}
