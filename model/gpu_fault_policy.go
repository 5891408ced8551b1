package model

// FaultPolicy says how a GPU fault affects runs. It can be set on a run, its template, its workspace and in a node's
// configuration. An empty policy defers to the next one in that list.
type FaultPolicy string

// Fault policies. Regardless of policy, no run is placed on a GPU that the driver has lost.
const (
	FaultObserve FaultPolicy = "observe" // runs continue, and new runs can start on the GPU
	FaultExclude FaultPolicy = "exclude" // runs continue, but no new runs start on the GPU
	FaultEvict   FaultPolicy = "evict"   // runs restart on other GPUs, and no new runs start on the GPU
)

// AcceptsFaults reports whether a run can start on a faulty GPU, given the node's policy p and the run's policy. Both
// policies must allow it.
func (p FaultPolicy) AcceptsFaults(runPolicy FaultPolicy) bool {
	return p == FaultObserve && (runPolicy == "" || runPolicy == FaultObserve)
}

// Validate checks that p is a known policy. field is the field name to use in error messages.
func (p FaultPolicy) Validate(field string) error {
	switch p {
	case "", FaultObserve, FaultExclude, FaultEvict:
		return nil
	}
	return InvalidField(field, "must be observe, exclude or evict (got %.40q)", string(p))
}

// Status reasons for GPU and node faults.
const (
	// ReasonGPUFailed means that a run was stopped or failed because its GPU is broken.
	ReasonGPUFailed = "gpu_failed"
	// ReasonGPUFaulty means that an instance is still running, but on a faulty GPU.
	ReasonGPUFaulty = "gpu_faulty"
	// ReasonGPUNotReady means that a run never started because one of its GPUs is unusable.
	ReasonGPUNotReady = "gpu_not_ready"
	// ReasonNodeNotReady means that a run never started because its node can't start containers.
	ReasonNodeNotReady = "node_not_ready"
)

// inheritOnFault applies the workspace's fault policy to a run that doesn't have its own. If the run inherited a policy
// earlier, the workspace's current one replaces it.
func (r *Run) inheritOnFault(w *Workspace) {
	if r.InheritsOnFault || r.Spec.OnFault == "" {
		r.Spec.OnFault = w.OnFault
		r.InheritsOnFault = w.OnFault != ""
	}
}
