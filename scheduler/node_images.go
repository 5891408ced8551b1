package scheduler

import (
	"slices"

	"berth/model"
	"berth/model/oci"
	"berth/scheduler/score"
	"berth/state"
	"berth/state/fit"
)

// importedImage is a container image that was imported from an archive, and that only some nodes have or can get. The
// zero value stands for an image that every node can get, from a registry or from another node.
type importedImage struct {
	name      string // as the user wrote it
	digest    string
	workspace string // ID of the run's workspace

	// copyable is true if nodes can copy the image from each other, except for those that are configured to refuse
	// images imported by workspace members.
	copyable bool
}

// importedImageOf returns a run's image if it was imported from an archive and owner may use it. It returns the zero
// value if every node can get the image. owner is the owner of the run's instance, or empty if that isn't known yet.
func importedImageOf(view state.View, workspace, owner string, spec *model.RunSpec) importedImage {
	if spec.ImageDigest == "" || !view.IsImportedImage(spec.ImageDigest, workspace, owner) {
		return importedImage{}
	}

	copyable := view.CanCopyImage(oci.Scope{Workspace: workspace, Owner: owner}, spec)

	// Nodes can only refuse members' images, so every node can copy one that was imported for the whole cluster.
	const noWorkspace, anyOwner = "", ""
	if copyable && view.IsImportedImage(spec.ImageDigest, noWorkspace, anyOwner) {
		return importedImage{}
	}
	return importedImage{name: spec.Image, digest: spec.ImageDigest, workspace: workspace, copyable: copyable}
}

// check returns fit.ImageMissing if node doesn't have the image and can't get it. Other workspaces' images don't count.
func (i *importedImage) check(node *NodeInfo) fit.Problems {
	availableEverywhere := i.digest == "" // i is the zero value
	nodeCanCopy := i.copyable && !node.RefusesMemberImages
	if availableEverywhere || nodeCanCopy {
		return 0
	}

	for n := range node.Images {
		if node.Images[n].Digest != i.digest {
			continue
		}
		if workspace := oci.WorkspaceOf(node.Images[n].Reference); workspace == "" || workspace == i.workspace {
			return 0
		}
	}
	return fit.ImageMissing
}

// hasImage reports whether node already has the requested image, so that the run wouldn't have to pull it.
func (r *Request) hasImage(node *NodeInfo) bool {
	if r.ImageDigest == "" {
		return false
	}
	return slices.ContainsFunc(node.Images, func(i model.NodeImage) bool { return i.Digest == r.ImageDigest })
}

// maxImageNodes limits how many nodes preferImage looks at, so that placements don't get slower as the cluster grows.
const maxImageNodes = 64

// preferImage returns the index of a node that scores the same as node best and already has the run's image. If there
// is no such node, it returns best.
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

// imageFilter rejects nodes that lack the run's imported image. The run waits instead of failing, because users can
// import the image on any node.
var imageFilter = &filter{
	code:     CodeWaitingForImage,
	problems: fit.ImageMissing,
	describe: func(c candidate) string { return "is missing imported image " + c.demand.request.Image.name },
}
