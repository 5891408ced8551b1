package gpu

import (
	"regexp"
	"slices"
	"time"
)

// MIGProfile is a kind of MIG slice that a GPU offers, as the driver reports it.
type MIGProfile struct {
	Name      string `json:"name" cbor:"1,keyasint" doc:"profile name, e.g. 3g.40gb"`
	MemoryMiB int64  `json:"memory_mib" cbor:"2,keyasint" max:"capacity"`
	Compute   int    `json:"compute_slices" cbor:"3,keyasint" max:"slices" min:"1" doc:"number of compute slices"`
	Instances int    `json:"max_instances" cbor:"4,keyasint" max:"slices" min:"1" doc:"maximum number of MIG instances with this profile per GPU"`
	Size      int    `json:"memory_slices" cbor:"5,keyasint" max:"slices" min:"1" doc:"number of memory slices"`
	Starts    []int  `json:"starts" cbor:"6,keyasint" max:"slices" doc:"memory slice offsets where a MIG instance can be placed"`
}

// MaxMIGSlices bounds the numbers of slices that a node reports for one GPU. Today's GPUs have at most 8
// memory slices. The time to find a position for a slice grows with the fourth power of this limit. Without the
// limit, the report of one node could delay the scheduling for all nodes.
const MaxMIGSlices = 16

// SeventhsPerCard is the number of compute slices of the largest cards with MIG.
const SeventhsPerCard = 7

// computeSlices finds the 3 in a canonical type name such as A100-MIG-3G.40GB.
var computeSlices = regexp.MustCompile(`MIG-?(?:\d+C\.)?([1-7])G`)

// Sevenths returns the smallest and the largest part of a card, in sevenths, that a device of the requested types can be.
func Sevenths(request string) (smallest, largest int64) {
	smallest = SeventhsPerCard
	for name := range Alternatives(request) {
		low, high := int64(SeventhsPerCard), int64(SeventhsPerCard)
		if found := computeSlices.FindStringSubmatch(name); found != nil {
			low = int64(found[1][0] - '0')
			high = low
		} else if NamesMIG(name) {
			low = 1
		}
		smallest, largest = min(smallest, low), max(largest, high)
	}
	return smallest, max(smallest, largest)
}

// SliceableGPU is a GPU in MIG mode on which the node makes slices when runs ask for them.
type SliceableGPU struct {
	UUID     string       `json:"uuid" cbor:"1,keyasint"`
	Profiles []MIGProfile `json:"profiles" cbor:"2,keyasint" max:"profiles"`
	// Order is the Raft log position of the latest SliceOrder that the node has executed on the GPU. Error is the reason
	// why the order failed; empty: the slice was made.
	Order Epoch  `json:"order,omitzero" cbor:"3,keyasint,omitzero"`
	Error string `json:"error,omitempty" cbor:"4,keyasint,omitempty" max:"message"`
}

// SliceOrder is a command from the cluster to a node: make a MIG slice on a GPU.
type SliceOrder struct {
	Profile string    `json:"profile" cbor:"1,keyasint"`
	Start   int       `json:"start" cbor:"2,keyasint" doc:"starting memory slice"`
	Remove  []string  `json:"remove,omitempty" cbor:"3,keyasint,omitempty" doc:"UUIDs of unused slices to remove first"`
	Epoch   Epoch     `json:"epoch" cbor:"4,keyasint" doc:"Raft log position of the request"`
	Failed  time.Time `json:"failed_at,omitzero" cbor:"5,keyasint,omitzero" doc:"when the request failed; omitted unless the node rejected it"`
	Message string    `json:"message,omitempty" cbor:"6,keyasint,omitempty" doc:"why the request failed"`
	Ordered time.Time `json:"ordered_at" cbor:"7,keyasint"`
}

// IsPending reports whether the node still has to carry out the order.
func (o *SliceOrder) IsPending() bool { return o != nil && o.Failed.IsZero() }

// WithoutFailure returns a pending order unchanged, and nil for a failed order.
func (o *SliceOrder) WithoutFailure() *SliceOrder {
	if o.IsPending() {
		return o
	}
	return nil
}

// Removes reports whether the node is going to remove a slice. A nil order removes nothing.
func (o *SliceOrder) Removes(slice string) bool {
	return o.IsPending() && slices.Contains(o.Remove, slice)
}

// NewSlice returns the Info, without a UUID, of a MIG slice with profile p on this GPU.
func (i *Info) NewSlice(p *MIGProfile) Info {
	s := *i
	s.UUID, s.Parent, s.Unusable, s.Board = "", i.UUID, "", Board{}
	s.Profile, s.MemoryMiB = p.Name, p.MemoryMiB
	s.Model = i.Model + " MIG " + p.Name
	s.Type = TypeName(s.Model)
	return s
}

// MIGSlice is an existing or a possible slice of a GPU.
type MIGSlice struct {
	Profile *MIGProfile
	Start   int    // first memory slice
	UUID    string // empty: the slice doesn't exist
}

// MIGLayout has the slices of one GPU.
type MIGLayout struct {
	Compute  int // number of compute slices of the whole GPU
	Profiles []MIGProfile
	Slices   []MIGSlice
}

// NewMIGLayout returns the layout of a GPU without slices.
func NewMIGLayout(profiles []MIGProfile) MIGLayout {
	l := MIGLayout{Profiles: profiles}
	for i := range profiles {
		l.Compute = max(l.Compute, profiles[i].Compute)
	}
	return l
}

// Profile returns the profile with a name; nil: the GPU doesn't offer the profile.
func (l *MIGLayout) Profile(name string) *MIGProfile {
	i := slices.IndexFunc(l.Profiles, func(p MIGProfile) bool { return p.Name == name })
	if i < 0 {
		return nil
	}
	return &l.Profiles[i]
}

// Add adds an existing slice. The result is false if the GPU doesn't offer the profile of the slice. Such a slice
// shares a GPU instance with other compute instances; berth never creates such slices.
func (l *MIGLayout) Add(slice *Info) bool {
	p := l.Profile(slice.Profile)
	if p == nil {
		return false
	}
	l.Slices = append(l.Slices, MIGSlice{Profile: p, Start: slice.MIGStart, UUID: slice.UUID})
	return true
}

// Conflicts returns the indexes of the slices that must be removed before the slice s can be made. If there is
// a choice between several slices, Conflicts chooses the lowest indexes.
// Slices conflict if their memory overlaps, or if the GPU would have too many compute slices or instances of the
// profile.
func (l *MIGLayout) Conflicts(s MIGSlice) (conflicts []int) {
	compute, alike := s.Profile.Compute, 1
	for i := range l.Slices {
		o := &l.Slices[i]
		if o.Start < s.Start+s.Profile.Size && s.Start < o.Start+o.Profile.Size {
			conflicts = append(conflicts, i)
			continue
		}
		compute += o.Profile.Compute
		if o.Profile.Name == s.Profile.Name {
			alike++
		}
	}
	for i := 0; i < len(l.Slices) && (compute > l.Compute || alike > s.Profile.Instances); i++ {
		p := l.Slices[i].Profile
		if slices.Contains(conflicts, i) || compute <= l.Compute && p.Name != s.Profile.Name {
			continue
		}
		conflicts = append(conflicts, i)
		compute -= p.Compute
		if p.Name == s.Profile.Name {
			alike--
		}
	}
	return conflicts
}
