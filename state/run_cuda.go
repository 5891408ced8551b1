package state

import (
	"fmt"
	"slices"

	"berth/internal/cudaversion"
	"berth/internal/words"
	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// recordNeededCUDA records the major CUDA version that one of a run's programs needs. It returns the run's current row.
func (t runRules) recordNeededCUDA(run *model.Run, major int) *model.Run {
	if run.NeedsCUDA == major {
		return run
	}

	updated := *run
	updated.NeedsCUDA = major
	t.put(&updated)
	return runs.Get(t, "id", run.ID)
}

// withCUDAAdvice returns a copy of a report whose message also lists the nodes that support r.NeedsCUDA. The reporting
// node can't know those.
func (t runRules) withCUDAAdvice(run *model.Run, r *model.RunReport) *model.RunReport {
	supportsIt := func(g cudaversion.GPU) bool { return g.NewestMajor() >= r.NeedsCUDA }
	report := *r
	if names := nodesWithGPUs(t, run.Workspace, run.Resources, supportsIt); len(names) > 0 {
		report.Message += fmt.Sprintf(". Or use --on to select a node that supports CUDA %d: %s",
			r.NeedsCUDA, words.FirstFew(names))
	}
	return &report
}

// nodesWithGPUs returns the sorted names of the nodes that a workspace may use, and that have enough GPUs of the
// requested kind for which isSuitable returns true. It ignores the request's node selector.
func nodesWithGPUs(
	in memdb.Reader, workspace string, request model.Resources, isSuitable func(cudaversion.GPU) bool,
) (names []string) {
	request.NodeSelector = ""
	rule := NodeRuleOf(in, workspace, &request)

	for node := range nodes.Scan(in, "id") {
		suitable := 0
		for d := range devices.Scan(in, "node", node.ID) {
			matches := !d.Missing && d.Unusable == "" && fit.CheckHardware(&d.Info, &request) == 0
			if matches && isSuitable(d.CUDA(node.Facts.DriverVersion, node.Facts.CUDAVersion)) {
				suitable++
			}
		}

		if suitable >= max(1, request.GPUCount) && rule.Allows(node) {
			names = append(names, node.Name)
		}
	}

	slices.Sort(names)
	return names
}
