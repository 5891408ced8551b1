package model

import (
	"cmp"
	"fmt"
	"time"

	"berth/internal/words"
)

// Offer is a piece of hardware or a setting of a worker that decides which runs fit on the worker. A node gets the
// secrets of its runs, so a worker could attract secrets with false offers. The cluster therefore uses an offer only
// after a cluster admin, or the setting AutoAccept, has accepted it. Until then the offer is "waiting".
type Offer struct {
	Kind      OfferKind `cbor:"1,keyasint"`
	GPU       string    `cbor:"2,keyasint,omitempty"` // UUID of the GPU, or of the GPU with the slices
	Vendor    string    `cbor:"3,keyasint,omitempty"`
	Name      string    `cbor:"4,keyasint,omitempty"` // type of the GPU or the slices, name of the share, mode of sharing
	Workspace string    `cbor:"5,keyasint,omitempty"` // id or slug for which a share is offered; empty: all workspaces
	Amount    int64     `cbor:"6,keyasint,omitempty"` // milli-cores, or MiB of the host or of one device
	Count     int       `cbor:"7,keyasint,omitempty"` // number of slices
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
)

// String describes the offer for people.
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
	}
	return fmt.Sprintf("%s of %s", words.Size(o.Amount), o.Kind)
}

// Offers has the accepted and the waiting offers of a worker. Servers need no acceptance: they have all secrets anyway.
type Offers struct {
	// Accepted also has offers that the worker doesn't report now, such as a GPU that the driver has lost.
	Accepted     []Offer `cbor:"1,keyasint,omitempty"`
	Waiting      []Offer `cbor:"2,keyasint,omitempty"`
	WaitingIndex uint64  `cbor:"3,keyasint,omitempty"` // of the log entry that has changed Waiting last
	// Facts and Shares are as the worker has reported them. The fields of Node with these names have the accepted part.
	Facts  *NodeFacts `cbor:"4,keyasint,omitempty"`
	Shares []Share    `cbor:"5,keyasint,omitempty"`
	// Unreported has the parts that the worker hasn't reported since its first join. Unreported is cleared when the worker
	// becomes ready.
	Unreported ReportParts `cbor:"6,keyasint,omitempty"`
}

// AutoAccept says which hardware of workers gets runs without the acceptance of a cluster admin.
type AutoAccept string

// The values of AutoAccept. The empty value means AutoAcceptJoining. berthd creates clusters with AutoAcceptNever.
const (
	AutoAcceptJoining AutoAccept = "joining" // the hardware that a worker reports first, right after its join
	AutoAcceptAlways  AutoAccept = "always"
	AutoAcceptNever   AutoAccept = "never"
)

// JoiningTime is how long after its join the first reports of a worker count for AutoAcceptJoining.
const JoiningTime = time.Hour

// ReportParts is a set of the parts of a Report that contain offers.
type ReportParts uint8

// The parts of a Report with offers.
const (
	PartFacts ReportParts = 1 << iota
	PartDevices
	PartShares
	AllReportParts = PartFacts | PartDevices | PartShares
)

// Part returns the part of a Report from which offers of this kind come.
func (k OfferKind) Part() ReportParts {
	switch k {
	case OfferGPU, OfferSlices:
		return PartDevices
	case OfferShare:
		return PartShares
	}
	return PartFacts
}

// Parts returns the parts with offers that the report contains.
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

// WaitingHardware is the new or changed hardware of a worker, which gets no runs until a cluster admin accepts it.
type WaitingHardware struct {
	Items []string `json:"items,omitempty" doc:"human-readable list of GPUs, capacity, shares and settings; visible only to cluster admins"`
	Index uint64   `json:"index" doc:"version number of the list; changes whenever the list does"`
}

// WaitingHardware returns the offers of the node that wait for acceptance; nil: none.
func (n *Node) WaitingHardware() *WaitingHardware {
	if !n.HasWaitingHardware() {
		return nil
	}
	return &WaitingHardware{Items: DescribeOffers(n.Offers.Waiting), Index: n.Offers.WaitingIndex}
}

// HasWaitingHardware reports whether offers of the node wait for acceptance.
func (n *Node) HasWaitingHardware() bool { return n.Offers != nil && len(n.Offers.Waiting) > 0 }

// DescribeOffers returns a text for each offer.
func DescribeOffers(offers []Offer) (texts []string) {
	for _, o := range offers {
		texts = append(texts, o.String())
	}
	return texts
}

// AcceptNodeRequest accepts the waiting hardware of a node.
type AcceptNodeRequest struct {
	Index uint64 `json:"index,omitempty" doc:"expected value of the node's waiting_hardware.index; the request fails if it doesn't match. Omit to accept any pending hardware"`
}
