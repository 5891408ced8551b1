package state

import (
	"slices"

	"berth/model"
)

// applyModelDetails records what a service's server says about one of its models. The details are stored in the
// instance, so every server can list them without asking the container, even while the service sleeps.
func (t runRules) applyModelDetails(node string, report *model.RunModelDetails) {
	run := runs.Get(t, "id", report.Run)
	samePlacement := run != nil && run.Node == node && run.Epoch == report.Epoch
	if !samePlacement {
		return
	}

	inst := instanceOfLatest(t, run)
	details := report.Details
	if inst == nil || !slices.Contains(inst.Spec.Models, details.Model) || slices.Contains(inst.ModelDetails, details) {
		return
	}

	// Also drop the details of models that the service no longer has, which bounds the list.
	updated := *inst
	updated.ModelDetails = []model.ModelDetails{details}
	for _, other := range inst.ModelDetails {
		if other.Model != details.Model && slices.Contains(inst.Spec.Models, other.Model) {
			updated.ModelDetails = append(updated.ModelDetails, other)
		}
	}
	instances.Put(t, &updated)
}
