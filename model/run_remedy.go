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

// remedyLimit describes a limit that a run has hit.
type remedyLimit struct {
	field  string             // the limit's name in the API
	flag   string             // its name on the command line
	noun   string             // what follows the amount in messages
	format func(int64) string // formats a value for the flag

	hit     int64 // the limit that the run had
	current int64 // the instance's limit, which the owner may have raised since
	maximum int64 // how far doubling may raise the limit
}

// RemedyFor suggests doubling the limit that the instance's latest run has hit, up to the most that berth, the node or
// the workspace allows. It returns nil if the run hasn't hit a limit or the limit can't be raised.
func (i *Instance) RemedyFor(run *Run, node *NodeFacts, w *Workspace) *Remedy {
	if run.Phase != PhaseFailed && run.ResourcePressure() == "" {
		return nil
	}

	// double returns the remedy that doubles a limit, or nil if the limit can't be raised.
	double := func(limit remedyLimit) *Remedy {
		value := max(limit.current, min(2*limit.hit, limit.maximum))
		if value <= limit.hit {
			return nil
		}

		remedy := &Remedy{Field: limit.field, Value: value, Amount: words.Amount(limit.field, value) + " " + limit.noun}
		flag := "--" + limit.flag + " " + limit.format(value)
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
		return double(remedyLimit{
			field: "shm_mib", flag: "shm-size", noun: "in /dev/shm", format: words.FlagSize,
			hit: run.Spec.ShmMiB, current: i.Spec.ShmMiB, maximum: memoryMiB,
		})
	case run.Reason == ReasonOOM || run.Reason == ReasonChildOOM || defaultShmFull:
		return double(remedyLimit{
			field: "resources.memory_mib", flag: "memory", noun: "of memory", format: words.FlagSize,
			hit: run.Resources.MemoryMiB, current: i.Resources.MemoryMiB, maximum: node.MemoryMiB,
		})
	case run.Reason == ReasonStorageFull:
		return double(remedyLimit{
			field: "resources.storage_mib", flag: "storage", noun: "of storage", format: words.FlagSize,
			hit: run.Resources.StorageMiB, current: i.Resources.StorageMiB, maximum: node.StorageMiB,
		})
	case run.Reason == ReasonPidsLimit:
		return double(remedyLimit{
			field: "pids_limit", flag: "pids-limit", noun: "processes", format: words.Number,
			hit: run.Spec.MaxPids(run.Resources.CPUMilli), current: i.Spec.PidsLimit, maximum: MaxPidsLimit,
		})
	case run.Reason == ReasonMaxDuration && i.Spec.MaxDuration != 0:
		longest := CapTime(LongestMaxDuration, w.Limits.MaxDuration)
		return double(remedyLimit{
			field: "max_duration_seconds", flag: "max-duration", noun: "of run time", format: words.Seconds,
			hit: run.Spec.MaxDuration, current: min(i.Spec.MaxDuration, longest), maximum: longest,
		})
	}
	return nil
}
