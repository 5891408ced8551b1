package model

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/internal/words"
)

// Offer is a worker node's claim to have a piece of hardware or a setting that affects which runs fit on the node. A
// node receives the secrets of its runs, so a malicious worker could make false offers to attract runs and steal their
// secrets. The cluster therefore only uses an offer once a cluster admin or the AutoAccept setting has accepted it.
// Until then, the offer is "waiting".
type Offer struct {
	Kind OfferKind `cbor:"1,keyasint"`
	// GPU is the UUID of the GPU. For MIG slices, it's the UUID of their parent.
	GPU    string `cbor:"2,keyasint,omitempty"`
	Vendor string `cbor:"3,keyasint,omitempty"`
	// Name is the GPU or slice type, the share's name, or the sharing mode, depending on Kind.
	Name string `cbor:"4,keyasint,omitempty"`
	// Workspace is the ID or slug of the workspace that a share is offered to, or empty for all workspaces.
	Workspace string `cbor:"5,keyasint,omitempty"`
	// Amount is the capacity on offer: millicores for CPU, and MiB for everything else. For GPUs and slices, it's the
	// memory of a single device.
	Amount int64 `cbor:"6,keyasint,omitempty"`
	// Count is the number of slices.
	Count int `cbor:"7,keyasint,omitempty"`
	// User is the user that a share is offered to, or empty for all users.
	User string `cbor:"8,keyasint,omitempty"`
}

// OfferKind is the kind of an Offer.
type OfferKind string

// The kinds of offers.
const (
	OfferGPU          OfferKind = "gpu"
	OfferSlices       OfferKind = "slices" // MIG slices of one type on one GPU
	OfferCPU          OfferKind = "cpu"
	OfferMemory       OfferKind = "memory"
	OfferStorage      OfferKind = "storage"
	OfferSharing      OfferKind = "sharing"       // several runs on one GPU
	OfferFaultyGPUs   OfferKind = "faulty_gpus"   // new runs on faulty GPUs (FaultObserve)
	OfferMemberImages OfferKind = "member_images" // copies of the images that workspace members have imported
	OfferShare        OfferKind = "share"         // a shared directory for one workspace, or for all
	OfferShareUser    OfferKind = "share_user"    // a shared directory for one user, or for all
)

// String returns a human-readable description of the offer.
func (o Offer) String() string {
	switch o.Kind {
	case OfferGPU:
		return fmt.Sprintf("%s %s with %s (%s)", o.Vendor, o.Name, words.Size(o.Amount), o.GPU)
	case OfferSlices:
		return fmt.Sprintf("%d × %s %s with %s (on %s)", o.Count, o.Vendor, o.Name, words.Size(o.Amount), o.GPU)
	case OfferCPU:
		return words.Cores(o.Amount)
	case OfferSharing:
		return "GPU sharing (" + o.Name + ")"
	case OfferFaultyGPUs:
		return "runs on faulty GPUs"
	case OfferMemberImages:
		return "member-imported images"
	case OfferShare:
		return "share " + o.Name + " for " + cmp.Or(o.Workspace, "all workspaces")
	case OfferShareUser:
		if o.User == "" {
			return "share " + o.Name + " for all users"
		}
		return "share " + o.Name + " for user " + o.User
	}
	return fmt.Sprintf("%s of %s", words.Size(o.Amount), o.Kind)
}

// Offers holds a worker's accepted and waiting offers. Servers don't need their offers accepted, because they have all
// the secrets anyway.
type Offers struct {
	// Accepted includes offers that the worker isn't currently reporting, such as a GPU that the driver has lost.
	Accepted     []Offer `cbor:"1,keyasint,omitempty"`
	Waiting      []Offer `cbor:"2,keyasint,omitempty"`
	WaitingIndex uint64  `cbor:"3,keyasint,omitempty"` // log index of the last change to Waiting

	// Facts and Shares are exactly what the worker reported. Node.Facts and Node.Shares hold only what was accepted.
	Facts  *NodeFacts `cbor:"4,keyasint,omitempty"`
	Shares []Share    `cbor:"5,keyasint,omitempty"`

	// Unreported is the set of report parts that the worker hasn't sent since it first joined. It's cleared when the
	// worker becomes ready.
	Unreported ReportParts `cbor:"6,keyasint,omitempty"`
}

// AutoAccept says when workers' hardware can be used without a cluster admin accepting it.
type AutoAccept string

// The values of AutoAccept. The empty value means AutoAcceptJoining. berthd creates clusters with AutoAcceptNever.
const (
	AutoAcceptJoining AutoAccept = "joining" // only the hardware that a worker first reports, right after joining
	AutoAcceptAlways  AutoAccept = "always"
	AutoAcceptNever   AutoAccept = "never"
)

// JoiningTime is how long a new worker has to send its first reports if they're to qualify for AutoAcceptJoining.
const JoiningTime = time.Hour

// ReportParts is a set of the parts of a Report that contain offers.
type ReportParts uint8

// The parts of a Report that contain offers.
const (
	PartFacts ReportParts = 1 << iota
	PartDevices
	PartShares
	AllReportParts = PartFacts | PartDevices | PartShares
)

// Part returns the part of a Report that offers of this kind come from.
func (k OfferKind) Part() ReportParts {
	switch k {
	case OfferGPU, OfferSlices:
		return PartDevices
	case OfferShare, OfferShareUser:
		return PartShares
	}
	return PartFacts
}

// Parts returns which of the ReportParts are present in the report.
func (r *Report) Parts() (parts ReportParts) {
	if r.Facts != nil {
		parts |= PartFacts
	}
	if r.Devices != nil {
		parts |= PartDevices
	}
	if r.Shares != nil {
		parts |= PartShares
	}
	return parts
}

// WaitingHardware is a worker's new or changed hardware, which isn't used until a cluster admin accepts it.
type WaitingHardware struct {
	Items []string `json:"items,omitempty" doc:"human-readable list of GPUs, capacity, shares and settings; visible only to cluster admins"`
	Index uint64   `json:"index" doc:"version number of the list; changes whenever the list does"`
}

// WaitingHardware returns the node's offers that are waiting to be accepted, or nil if there are none.
func (n *Node) WaitingHardware() *WaitingHardware {
	if !n.HasWaitingHardware() {
		return nil
	}
	return &WaitingHardware{Items: DescribeOffers(n.Offers.Waiting), Index: n.Offers.WaitingIndex}
}

// HasWaitingHardware reports whether any of the node's offers are waiting to be accepted.
func (n *Node) HasWaitingHardware() bool { return n.Offers != nil && len(n.Offers.Waiting) > 0 }

// DescribeOffers returns a description of each offer, except for those that another offer implies.
func DescribeOffers(offers []Offer) (descriptions []string) {
	for _, o := range offers {
		// "share data for all users" adds nothing to "share data for lab".
		forAllUsers := o.Kind == OfferShareUser && o.User == ""
		isForWorkspace := func(other Offer) bool { return other.Kind == OfferShare && other.Name == o.Name }
		if forAllUsers && slices.ContainsFunc(offers, isForWorkspace) {
			continue
		}

		descriptions = append(descriptions, o.String())
	}
	return descriptions
}

// AcceptNodeRequest accepts a node's waiting hardware.
type AcceptNodeRequest struct {
	Index uint64 `json:"index,omitempty" doc:"expected value of the node's waiting_hardware.index; the request fails if it doesn't match. Omit to accept any pending hardware"`
}
