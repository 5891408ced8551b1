package gputest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"berth/gpu"
)

// A100Profiles returns MIG profiles of an A100 with 80 GB.
func A100Profiles() []gpu.MIGProfile {
	return []gpu.MIGProfile{
		{Name: "1g.10gb", MemoryMiB: 9856, Compute: 1, Instances: 7, Size: 1, Starts: []int{0, 1, 2, 3, 4, 5, 6}},
		{Name: "3g.40gb", MemoryMiB: 40192, Compute: 3, Instances: 2, Size: 4, Starts: []int{0, 4}},
		{Name: "7g.80gb", MemoryMiB: 80896, Compute: 7, Instances: 1, Size: 8, Starts: []int{0}},
	}
}

// EnableMIG makes all GPUs sliceable, with the profiles of [A100Profiles].
func (f *Fake) EnableMIG() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.inventory.Devices {
		d := &f.inventory.Devices[i]
		d.Unusable = "MIG is enabled; slices are created on demand"
		f.inventory.Sliceable = append(f.inventory.Sliceable, gpu.SliceableGPU{UUID: d.UUID, Profiles: A100Profiles()})
	}
}

// FailSlices makes all calls of MakeSlice return err; nil ends the failure.
func (f *Fake) FailSlices(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sliceErr = err
}

// MakeSlice implements [gpu.Driver]. The UUID of a slice follows from its GPU and its start, so a new slice
// may have the UUID of a removed slice.
func (f *Fake) MakeSlice(ctx context.Context, uuid string, order gpu.SliceOrder) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.checkCall(ctx); err != nil {
		return err
	}
	if f.sliceErr != nil {
		return f.sliceErr
	}
	at := slices.IndexFunc(f.inventory.Devices, func(d gpu.Info) bool { return d.UUID == uuid })
	if at < 0 || len(f.inventory.Sliceable) == 0 {
		return errors.New("GPU not found or not in MIG mode")
	}
	parent, layout := f.inventory.Devices[at], gpu.NewMIGLayout(A100Profiles())
	profile := layout.Profile(order.Profile)
	if profile == nil {
		return fmt.Errorf("GPU doesn't support MIG profile %s", order.Profile)
	}
	left := slices.Clone(f.inventory.Devices)
	if slices.ContainsFunc(left, func(d gpu.Info) bool {
		return d.Parent == uuid && d.Profile == order.Profile && d.MIGStart == order.Start
	}) {
		return nil
	}
	left = slices.DeleteFunc(left, func(d gpu.Info) bool { return d.Parent == uuid && slices.Contains(order.Remove, d.UUID) })
	for i := range left {
		if left[i].Parent == uuid {
			layout.Add(&left[i])
		}
	}
	if len(layout.Conflicts(gpu.MIGSlice{Profile: profile, Start: order.Start})) > 0 {
		return errors.New("insufficient resources")
	}
	slice := parent.NewSlice(profile)
	slice.UUID, slice.MIGStart = fmt.Sprintf("MIG-%s-%d", uuid, order.Start), order.Start
	f.inventory.Devices = append(left, slice)
	return nil
}
