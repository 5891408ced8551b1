package model

// FaultPolicy says what a fault of a GPU means for runs. A run, its template, its workspace and the configuration of
// a host can each have a policy; the empty policy leaves the decision to the next of these.
type FaultPolicy string

// The fault policies. On all hosts, runs stay off GPUs that the driver has lost.
const (
	FaultObserve FaultPolicy = "observe" // the runs go on, and new runs start on the GPU
	FaultExclude FaultPolicy = "exclude" // the runs go on, and no new run starts on the GPU
	FaultEvict   FaultPolicy = "evict"   // the runs start again on other GPUs, and no new run starts on the GPU
)

// AcceptsFaults reports whether a run may start on a faulty GPU. p is the policy of the host, and run is the policy of
// the run. Both policies must allow the start.
func (p FaultPolicy) AcceptsFaults(run FaultPolicy) bool {
	return p == FaultObserve && (run == "" || run == FaultObserve)
}

// Validate checks the policy, which is the value of the given field.
func (p FaultPolicy) Validate(field string) error {
	switch p {
	case "", FaultObserve, FaultExclude, FaultEvict:
		return nil
	}
	return InvalidField(field, "must be observe, exclude or evict (got %.40q)", string(p))
}

// Reasons that result from faults of GPUs.
const (
	ReasonGPUFailed = "gpu_failed" // of a run that was stopped or has failed because its GPU is broken
	ReasonGPUFaulty = "gpu_faulty" // of an instance whose run goes on with a faulty GPU
	// ReasonGPUNotReady is the reason of a run that has ended before its start because one of its GPUs can't be used.
	ReasonGPUNotReady = "gpu_not_ready"
	// ReasonHostNotReady is the reason of a run that has ended before its start because no container can start on its
	// node.
	ReasonHostNotReady = "node_not_ready"
)

// inheritOnFault gives a run without an own fault policy the policy of its workspace.
func (r *Run) inheritOnFault(w *Workspace) {
	if r.InheritsOnFault || r.Spec.OnFault == "" {
		r.Spec.OnFault, r.InheritsOnFault = w.OnFault, w.OnFault != ""
	}
}
