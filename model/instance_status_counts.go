package model

// StatusCount is the number of instances or runs that have the same workspace, owner, kind and status.
type StatusCount struct {
	Workspace string  `json:"workspace" doc:"workspace ID"`
	Owner     string  `json:"owner"`
	Kind      RunKind `json:"kind"`
	Status    string  `json:"status" doc:"instance status; stopped jobs are reported as SUCCEEDED or CANCELLED"` // of runs: the phase
	Count     int     `json:"count" doc:"number of instances; an array counts as one, and each rank in a gang counts separately"`
}

// StatusCounts has all counts above 0.
type StatusCounts struct {
	Items []*StatusCount `json:"items"`
}

// InstanceStatus returns the field Status of the counted instances.
func (c *StatusCount) InstanceStatus() Status {
	if c.Status == JobSucceeded || c.Status == JobCancelled {
		return StatusStopped
	}
	return Status(c.Status)
}

// IsOfEndedJobs reports whether Instance.IsEndedJob is true for the counted instances.
func (c *StatusCount) IsOfEndedJobs() bool { return isEndedJob(c.Kind, c.InstanceStatus()) }
