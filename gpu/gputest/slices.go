package gputest

import "berth/gpu"

// a100Slices has the memory in MiB of some MIG profiles of an A100 with 80 GB.
var a100Slices = map[string]int64{"1g.10gb": 9856, "3g.40gb": 40192, "7g.80gb": 80896}

// NewSlice returns a MIG slice of an A100 with 80 GB, as the driver lists it. The profile is 1g.10gb, 3g.40gb or
// 7g.80gb.
func NewSlice(parent gpu.Info, uuid, profile string) gpu.Info {
	memoryMiB, ok := a100Slices[profile]
	if !ok {
		panic("unknown MIG profile " + profile)
	}

	slice := parent.NewSlice(profile, memoryMiB)
	slice.UUID = uuid
	return slice
}
