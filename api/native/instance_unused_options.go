package native

import (
	"berth/api"
	"berth/model"
)

// This file refuses options that a request sets, but that would have no effect on its instance. The compatible APIs
// keep their own rules.

// checkUnusedOptions checks a request for a new instance or job.
func checkUnusedOptions(v *api.View, req *model.CreateInstanceRequest) error {
	tmpl := v.Template(req.Template.Name)
	if tmpl == nil {
		return nil // CreateInstance reports it
	}
	tmpl = tmpl.ForKind(req.Kind)

	if err := checkGPUOptions(&req.Resources, &tmpl.Resources); err != nil {
		return err
	}

	// Only the user's own choices count, because the settings in a berth.yaml are shared with its jobs.
	chosen := chooseOverrides(tmpl, req)
	if chosen == nil {
		return nil
	}
	return refuseJobOptions(req.Name, &chosen.Spec, &chosen.Policies)
}

// checkGPUOptions refuses a request that describes a GPU without getting one. current holds the resources that apply
// unless r changes them. A count of 0 in r is a choice, and overrides the description.
func checkGPUOptions(r *model.ResourceRequest, current *model.Resources) error {
	if r.GPUCount != nil || current.GPUCount > 0 {
		return nil
	}

	wanted := *current
	model.Overlay(&wanted, r)
	const advice = "Also set the number of GPUs, e.g. --gpus 1"
	if wanted.GPUType != current.GPUType && wanted.GPUType != "" && wanted.GPUType != "any" {
		return model.InvalidField("resources.gpu_type", "has no effect without a GPU").Advise(advice)
	}
	if wanted.GPUMemoryMiB > current.GPUMemoryMiB {
		return model.InvalidField("resources.gpu_memory_mib", "has no effect without a GPU").Advise(advice)
	}
	return nil
}

// refuseJobOptions returns an error if the options for an interactive instance include one that only jobs use.
func refuseJobOptions(name string, spec *model.Spec, policies *model.PolicyRequest) error {
	const problem = "only applies to jobs, and %s is an interactive instance"
	switch {
	case policies.TimeoutRestarts != nil && *policies.TimeoutRestarts > 0:
		return model.InvalidField("timeout_restarts", problem, name)
	case spec.ResultsDir != "":
		return model.InvalidField("results_dir", problem, name)
	case spec.Cache != "" && spec.Cache != model.RepositoryCache:
		return model.InvalidField("cache", problem, name)
	}
	return nil
}

// checkUnusedChanges checks a request that updates inst. A client may send back the values that inst already has.
func checkUnusedChanges(inst *model.Instance, req *model.UpdateInstanceRequest) error {
	if err := checkGPUOptions(&req.Resources, &inst.Resources); err != nil {
		return err
	}

	changesRequeues := req.TimeoutRestarts != nil && *req.TimeoutRestarts != inst.TimeoutRestarts
	if inst.Kind == model.KindJob || !changesRequeues {
		return nil
	}
	return refuseJobOptions(inst.Name, &model.Spec{}, &req.PolicyRequest)
}

// checkFreshRoot refuses to reset the root filesystem of an instance that has already been started, because the start
// would leave its run alone. digest is the image to switch to, or empty.
func checkFreshRoot(inst *model.Instance, digest string) error {
	active := inst.Status == model.StatusPending || inst.Status == model.StatusRunning
	started := active && inst.Desired == model.DesiredRunning && inst.NextRun == "" && inst.JobArray == nil
	replacesRun := digest != "" && digest != inst.Spec.ImageDigest
	if !started || replacesRun {
		return nil
	}
	return model.Errorf(model.CodeConflict, "can't reset the root filesystem: %s has already been started", inst.Name).
		Advise("Stop it first: `berth stop %s`", inst.TaskName())
}
