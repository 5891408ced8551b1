package scheduler

import (
	"slices"

	"berth/model"
	"berth/model/oci"
	"berth/scheduler/score"
	"berth/state"
	"berth/state/fit"
)

// importedImage is the image of a run that only some nodes have or can get, because the image was imported there.
// The zero value stands for an image that all nodes can get from a registry or from another node.
type importedImage struct {
	name      string // as in the request of the user
	digest    string
	workspace string // id of the run's workspace
	// copyable is true if a node can get the image from another node, unless the node is configured to refuse images
	// that members of workspaces have imported.
	copyable bool
}

// importedImageOf returns the image of a run if the image was imported from an archive and the owner of the instance may
// use it. The result is the zero value if every node can get the image. owner is empty if the owner isn't known yet.
func importedImageOf(view state.View, workspace, owner string, spec *model.RunSpec) importedImage {
	if spec.ImageDigest == "" || !view.IsImportedImage(spec.ImageDigest, workspace, owner) {
		return importedImage{}
	}
	copyable := view.CanCopyImage(oci.Scope{Workspace: workspace, Owner: owner}, spec)
	if copyable && view.IsImportedImage(spec.ImageDigest, "", "") { // imported for the whole cluster
		return importedImage{}
	}
	return importedImage{spec.Image, spec.ImageDigest, workspace, copyable}
}

// check returns ImageMissing if a node neither has the image nor can get the image. Images of other workspaces
// don't count.
func (i *importedImage) check(node *NodeInfo) fit.Problems {
	if i.digest == "" || i.copyable && !node.RefusesMemberImages {
		return 0
	}

	for n := range node.Images {
		if node.Images[n].Digest != i.digest {
			continue
		}
		if owner := oci.WorkspaceOf(node.Images[n].Reference); owner == "" || owner == i.workspace {
			return 0
		}
	}
	return fit.ImageMissing
}

// hasImage reports whether a node has the image of a request, so that the run needs no pull there.
func (r *Request) hasImage(node *NodeInfo) bool {
	return r.ImageDigest != "" && slices.ContainsFunc(node.Images, func(i model.NodeImage) bool { return i.Digest == r.ImageDigest })
}

// maxImageNodes is how many nodes preferImage looks at, so that the time of a placement doesn't depend on the size
// of the cluster.
const maxImageNodes = 64

// preferImage returns a node that has the same score as best and already has the image of the run; best if there is no
// such node.
func (s scoredNodes) preferImage(best int, scores *score.Scorer) int {
	if s.demand.request.ImageDigest == "" || s.demand.request.hasImage(s.nodes[best].info) {
		return best
	}
	equal := scores.EqualNodes(best)
	for _, i := range equal[:min(len(equal), maxImageNodes)] {
		if s.demand.request.hasImage(s.nodes[i].info) && s.Fits(i) {
			return i
		}
	}
	return best
}

// imageFilter fails for nodes without the imported image of the run. The run waits, because users can import the
// image to each node.
var imageFilter = &filter{
	code:     CodeWaitingForImage,
	problems: fit.ImageMissing,
	describe: func(c candidate) string { return "is missing imported image " + c.demand.request.Image.name },
}
