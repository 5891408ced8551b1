package fit

import (
	"slices"

	"berth/gpu"
)

// Slice is a MIG slice, and whether the slice is usable and no run holds it.
type Slice struct {
	Info     *gpu.Info
	IsUnused bool
}

// MIGLayout has the slices of a GPU, unused slices first.
type MIGLayout struct {
	gpu.MIGLayout
	unused int // number of unused slices
}

// NewMIGLayout returns the layout of a GPU on which a slice can be made. ok is false if the node makes no slices on
// the GPU now, or reports an impossible number of slices. status has the problems of the GPU from DeviceStatus.
func NewMIGLayout(d *gpu.Device, status Problems, existing []Slice) (l MIGLayout, ok bool) {
	// DeviceUnusable is ignored: each GPU in MIG mode has this problem, because runs can use only its slices.
	if len(existing) > gpu.MaxMIGSlices || len(d.MIGProfiles) == 0 || len(d.Holders) > 0 || d.SliceOrder.IsPending() || status&^DeviceUnusable != 0 {
		return l, false
	}
	l.MIGLayout = gpu.NewMIGLayout(d.MIGProfiles)
	for _, isUnused := range []bool{true, false} {
		for _, s := range existing {
			if s.IsUnused == isUnused && !l.Add(s.Info) {
				return l, false
			}
		}
		if isUnused {
			l.unused = len(l.Slices)
		}
	}
	return l, true
}

// InUse returns the layout without the unused slices.
func (l *MIGLayout) InUse() gpu.MIGLayout {
	used := l.MIGLayout
	used.Slices = slices.Clip(l.Slices[l.unused:])
	return used
}

// PlanRemoval returns the UUIDs of the unused slices that must be removed before a slice can be made. ok is false if a
// slice in use is in the way, or if the GPU doesn't offer the profile at this start position (the first memory slice).
func (l *MIGLayout) PlanRemoval(profile string, start int) (remove []string, ok bool) {
	p := l.Profile(profile)
	if p == nil || !slices.Contains(p.Starts, start) {
		return nil, false
	}
	for _, i := range l.Conflicts(gpu.MIGSlice{Profile: p, Start: start}) {
		if i >= l.unused {
			return nil, false
		}
		remove = append(remove, l.Slices[i].UUID)
	}
	return remove, true
}

// SliceStatus returns the problems that a slice has because of its GPU. parent may be nil.
func SliceStatus(parent *gpu.Device, slice string) Problems {
	return when(parent != nil && parent.SliceOrder.Removes(slice), DeviceRemoved)
}
