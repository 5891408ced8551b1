package gputest

import "berth/gpu"

// a100Slices maps some of the 80 GB A100's MIG profiles to their memory in MiB.
var a100Slices = map[string]int64{"1g.10gb": 9856, "3g.40gb": 40192, "7g.80gb": 80896}

// NewSlice returns a MIG slice (a hardware partition) of an 80 GB A100, as the driver would list it. profile must be
// 1g.10gb, 3g.40gb or 7g.80gb.
func NewSlice(parent gpu.Info, uuid, profile string) gpu.Info {
	memoryMiB, ok := a100Slices[profile]
	if !ok {
		panic("unknown MIG profile " + profile)
	}

	slice := parent.NewSlice(profile, memoryMiB)
	slice.UUID = uuid
	return slice
}
