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
	if run.Phase != PhaseFailed && run.ResourcePressure() == "" {
		return nil
	}

	// double returns the remedy that doubles a limit, or nil if the limit can't be raised.
	double := func(field, flagName, noun string, hit, current, maximum int64, format func(int64) string) *Remedy {
		value := max(current, min(2*hit, maximum))
		if value <= hit {
			return nil
		}

		remedy := &Remedy{Field: field, Value: value, Amount: words.Amount(field, value) + " " + noun}
		flag := "--" + flagName + " " + format(value)
		if i.Kind == KindJob && run.Phase.IsTerminal() {
			remedy.Command = fmt.Sprintf("berth start %s %s", i.Name, flag)
		} else {
			remedy.Command = fmt.Sprintf("berth set %s %s && berth restart %s", i.Name, flag, i.Name)
		}
		return remedy
	}

	// By default, /dev/shm gets half of the memory, so the way to enlarge it is to add memory.
	defaultShmFull := run.Reason == ReasonShmFull && run.Spec.ShmMiB == 0
	customShmFull := run.Reason == ReasonShmFull && run.Spec.ShmMiB != 0

	switch {
	case customShmFull && run.Spec.ShmMiB < run.Resources.MemoryMiB:
		memoryMiB := cmp.Or(i.Resources.MemoryMiB, run.Resources.MemoryMiB)
		return double("shm_mib", "shm-size", "in /dev/shm",
			run.Spec.ShmMiB, i.Spec.ShmMiB, memoryMiB, words.FlagSize)
	case run.Reason == ReasonOOM || run.Reason == ReasonChildOOM || defaultShmFull:
		return double("resources.memory_mib", "memory", "of memory",
			run.Resources.MemoryMiB, i.Resources.MemoryMiB, node.MemoryMiB, words.FlagSize)
	case run.Reason == ReasonStorageFull:
		return double("resources.storage_mib", "storage", "of storage",
			run.Resources.StorageMiB, i.Resources.StorageMiB, node.StorageMiB, words.FlagSize)
	case run.Reason == ReasonPidsLimit:
		return double("pids_limit", "pids-limit", "processes",
			run.Spec.MaxPids(run.Resources.CPUMilli), i.Spec.PidsLimit, MaxPidsLimit, words.Number)
	case run.Reason == ReasonMaxDuration && i.Spec.MaxDuration != 0:
		longest := CapTime(LongestMaxDuration, w.Limits.MaxDuration)
		return double("max_duration_seconds", "max-duration", "of run time",
			run.Spec.MaxDuration, min(i.Spec.MaxDuration, longest), longest, words.Seconds)
	}
	return nil
}
