package model

import "slices"

// Reasons of a run whose container has used up a resource. While the run continues, such a reason is called resource pressure.
// The node of the run sets and clears the reason.
const (
	ReasonChildOOM    = "child_oom_killed" // a process was killed for lack of memory, but not the main process
	ReasonStorageFull = "storage_full"     // the disk of the run has no free bytes or no free inodes
	ReasonShmFull     = "shm_full"
)

// ReasonOOM is the reason of a run whose main process was killed for lack of memory.
const ReasonOOM = "oom_killed"

// isPressure reports whether the reason of a running run says that its container lacks a resource.
func isPressure(reason string) bool {
	return slices.Contains([]string{ReasonChildOOM, ReasonStorageFull, ReasonShmFull, ReasonPidsLimit}, reason)
}

// ResourcePressure returns the reason of a running run whose container lacks a resource; otherwise "".
func (r *Run) ResourcePressure() string {
	if r.Phase != PhaseRunning || !isPressure(r.Reason) {
		return ""
	}
	return r.Reason
}

// ResourcePressure returns the reason of a running instance whose container lacks a resource; otherwise "".
func (i *Instance) ResourcePressure() string {
	if i.Status != StatusRunning || !isPressure(i.Reason) {
		return ""
	}
	return i.Reason
}
