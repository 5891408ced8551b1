package model

import (
	"cmp"
	"fmt"

	"berth/internal/words"
)

// Remedy suggests a higher value for a limit that a run has hit.
type Remedy struct {
	Field   string `json:"field" doc:"update request field to change, e.g. resources.memory_mib"`
	Value   int64  `json:"value"`
	Amount  string `json:"amount" doc:"human-readable value, e.g. 4 GiB of memory"`
	Command string `json:"command" doc:"command that applies the change and restarts the instance"`
}

// RemedyFor suggests doubling the limit that the instance's latest run has hit, up to the most that berth, the node or
// the workspace allows. It returns nil if the run hasn't hit a limit or the limit can't be raised.
func (i *Instance) RemedyFor(run *Run, node *NodeFacts, w *Workspace) *Remedy {
	var r *Remedy
	var flag string

	// double sets r and flag. had is the value of the run, and has is the value that the instance has by now.
	double := func(field, name, noun string, had, has, most int64, format func(int64) string) {
		if value := max(has, min(2*had, most)); value > had {
			r = &Remedy{Field: field, Value: value, Amount: words.Amount(field, value) + " " + noun}
			flag = "--" + name + " " + format(value)
		}
	}

	had := &run.Resources
	has := &i.Resources
	switch reason := run.Reason; {
	case run.Phase != PhaseFailed && run.ResourcePressure() == "":
	case reason == ReasonShmFull && run.Spec.ShmMiB != 0 && run.Spec.ShmMiB < had.MemoryMiB:
		double("shm_mib", "shm-size", "in /dev/shm", run.Spec.ShmMiB, i.Spec.ShmMiB, cmp.Or(has.MemoryMiB, had.MemoryMiB), words.FlagSize)
	case reason == ReasonOOM, reason == ReasonChildOOM, reason == ReasonShmFull && run.Spec.ShmMiB == 0:
		double("resources.memory_mib", "memory", "of memory", had.MemoryMiB, has.MemoryMiB, node.MemoryMiB, words.FlagSize)
	case reason == ReasonStorageFull:
		double("resources.storage_mib", "storage", "of storage", had.StorageMiB, has.StorageMiB, node.StorageMiB, words.FlagSize)
	case reason == ReasonPidsLimit:
		double("pids_limit", "pids-limit", "processes", run.Spec.MaxPids(had.CPUMilli), i.Spec.PidsLimit, MaxPidsLimit, words.Number)
	case reason == ReasonMaxDuration && i.Spec.MaxDuration != 0:
		longest := CapTime(LongestMaxDuration, w.Limits.MaxDuration)
		double("max_duration_seconds", "max-duration", "of run time", run.Spec.MaxDuration, min(i.Spec.MaxDuration, longest), longest, words.Seconds)
	}

	switch {
	case r == nil:
	case i.Kind == KindJob && run.Phase.IsTerminal():
		r.Command = fmt.Sprintf("berth start %s %s", i.Name, flag)
	default:
		r.Command = fmt.Sprintf("berth set %s %s && berth restart %s", i.Name, flag, i.Name)
	}
	return r
}
