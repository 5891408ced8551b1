package scheduler

import (
	"fmt"
	"slices"

	"berth/gpu"
	"berth/internal/cudaversion"
	"berth/internal/words"
	"berth/model"
	"berth/state"
	"berth/state/fit"
)

// An image can require a certain driver or GPU, and a run only gets GPUs that meet the requirement. Nodes report it
// along with the image, so it's unknown until one of them has the image. Until then, the run may go to a node that
// pulls the image and refuses the run, which requeues it.
//
// Workers aren't trusted, and could make up a requirement to block an image or attract its runs. So a worker's report
// only counts for that worker, and for a run that it has just refused.

// imageRequirement is what a run's image needs from a GPU. The zero value rules nothing out.
type imageRequirement struct {
	image string // as the user wrote it
	// known is the requirement from a source that counts for all nodes: a server, or the node that refused the run. If
	// it's empty, each node's own report about the image applies to that node.
	known cudaversion.Requirement
	// digest identifies the image. It's empty if no node has reported a requirement for the image.
	digest string
}

// imageRequirementOf returns the requirement for a run with this spec and these resources.
func imageRequirementOf(view state.View, spec *model.RunSpec, resources *model.Resources) imageRequirement {
	hasGPUs := resources.GPUCount > 0 || resources.IsShared()
	if !hasGPUs || !spec.ChecksImageRequirement() {
		return imageRequirement{}
	}

	// Most images require nothing. They get the zero value, so that their requests stay equal (see fitKey).
	var result imageRequirement
	for n := range view.NodesWithImageRequirements() {
		reported := findRequirement(n.Images, spec.ImageDigest)
		if reported == "" {
			continue
		}

		result = imageRequirement{image: spec.Image, digest: spec.ImageDigest}
		if n.Role == model.NodeServer {
			result.known = reported
			break
		}
	}
	return result
}

// learnFromRefusal takes the requirement from the node that refused the instance's previous run, if one did.
func (r *imageRequirement) learnFromRefusal(view state.View, run *model.Run) {
	if !r.dependsOnNode() {
		return
	}

	previous := view.Run(run.Replaces)
	if previous == nil || previous.Reason != model.ReasonImageIncompatible {
		return
	}
	if node := view.Node(previous.Node); node != nil {
		r.known = findRequirement(node.Images, r.digest)
	}
}

// on returns the requirement that applies to a node's GPUs.
func (r *imageRequirement) on(node *NodeInfo) cudaversion.Requirement {
	if r.dependsOnNode() {
		return findRequirement(node.Images, r.digest)
	}
	return r.known
}

// dependsOnNode reports whether only workers have reported a requirement, so that each has to be asked separately.
func (r *imageRequirement) dependsOnNode() bool { return r.digest != "" && r.known == "" }

// findRequirement returns the requirement of the image with this digest, or "" if it isn't in the list.
func findRequirement(images []model.NodeImage, digest string) cudaversion.Requirement {
	for i := range images {
		if images[i].Requires != "" && images[i].Digest == digest {
			return images[i].Requires
		}
	}
	return ""
}

func (n *NodeInfo) cudaOf(device *gpu.Info) cudaversion.GPU {
	return device.CUDA(n.DriverVersion, n.CUDAVersion)
}

// explainIncompatible returns the reason for a run that would have enough GPUs on one of the candidates, if it weren't
// for its image's requirement. It returns nil if there is no such candidate. Of several GPUs that the image rules out,
// the message describes the one with the newest driver.
func explainIncompatible(candidates []candidate) *Reason {
	var closest candidate
	var closestGPU cudaversion.GPU
	for _, c := range candidates {
		if c.matching+c.incompatible < c.demand.count {
			continue
		}

		node := c.node.info
		requirement := c.demand.request.Requirement.on(node)
		for i := range node.Devices {
			device := &node.Devices[i].Info
			g := node.cudaOf(device)
			isNewest := closest.node == nil || cudaversion.Compare(g.Driver, closestGPU.Driver) > 0
			if isNewest && c.demand.matches(device) && !requirement.Allows(g) {
				closest = c
				closestGPU = g
			}
		}
	}
	if closest.node == nil {
		return nil
	}

	r := &closest.demand.request.Requirement
	requirement := r.on(closest.node.info)
	return &Reason{
		Code: CodeImageIncompatible,
		Message: fmt.Sprintf("image %s requires %s, but %s has %s. %s",
			r.image, requirement.Unmet(closestGPU), closest.node.info.Name, closestGPU, requirement.Advice(closestGPU)),
	}
}

// withCompatibleNodes extends a reason from explainIncompatible with the names of the nodes that could take the run,
// but that the run's node selector (--on) leaves out.
func withCompatibleNodes(reason *Reason, nodes []nodeState, d *demand) *Reason {
	unrestricted := *d
	unrestricted.ignoresRule = true

	var names []string
	for i := range nodes {
		n := &nodes[i]
		onlyUnselected := d.request.Nodes.Check(n.info.settings()) == fit.NotSelected
		if onlyUnselected && n.info.HasReportedDevices && canEverFit(unrestricted.candidateOn(n)) {
			names = append(names, n.info.Name)
		}
	}

	if len(names) > 0 {
		slices.Sort(names)
		reason.Message += ". Or change --on to a node that can run the image: " + words.FirstFew(names)
	}
	return reason
}
