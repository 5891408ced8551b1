package fit

import (
	"slices"

	"berth/gpu"
	"berth/model"
)

// An offer is hardware or a setting that a worker reports and that lets more runs fit there. A node gets the secrets of
// its runs, so false reports could attract secrets. The cluster therefore stores the accepted offers of each worker, and
// cuts each report down to these offers (Accepted). A cluster admin must accept new or larger offers. A share is a
// directory of the host that runs can mount.

// driftPercent is by how much memory and storage may exceed the accepted amount. Updates of the kernel and of the GPU
// driver change these amounts a little.
const driftPercent = 5

// maxPastOffers limits the number of accepted offers that a worker doesn't report any more.
const maxPastOffers = model.MaxNodeDevices

// OffersOf returns what a worker offers now. facts may be nil.
func OffersOf(facts *model.NodeFacts, shares []model.Share, devices []*gpu.Device) []model.Offer {
	var all []model.Offer
	existing := sliceCounter{}
	for _, d := range devices {
		all = append(all, existing.offersOf(d)...)
	}

	if facts != nil {
		all = append(all, offersOfFacts(facts)...)
	}

	for i := range shares {
		all = append(all, offersOfShare(&shares[i])...)
	}
	return joinOffers(all)
}

// sliceCounter counts the existing MIG slices, by their offer without amounts.
type sliceCounter map[model.Offer]int

// offersOf returns the offers of a device. Equal MIG slices of a GPU are counted across calls: the offer for the third
// such slice has Count 3.
func (c sliceCounter) offersOf(d *gpu.Device) (offers []model.Offer) {
	switch {
	case d.Missing:
		return nil
	case d.Unusable != "":
	case d.Parent == "":
		offers = append(offers, model.Offer{
			Kind:   model.OfferGPU,
			GPU:    d.UUID,
			Vendor: d.Vendor,
			Name:   d.Type,
			Amount: d.MemoryMiB,
		})
	default:
		o := offerOfSlices(&d.Info)
		c[withoutAmounts(o)]++
		o.Count = c[withoutAmounts(o)]
		offers = append(offers, o)
	}
	return offers
}

// offerOfSlices leaves out the UUID of the slice, because a slice that is made again may get another UUID.
func offerOfSlices(slice *gpu.Info) model.Offer {
	return model.Offer{
		Kind:   model.OfferSlices,
		GPU:    slice.Parent,
		Vendor: slice.Vendor,
		Name:   slice.Type,
		Amount: slice.MemoryMiB,
	}
}

func offersOfFacts(f *model.NodeFacts) []model.Offer {
	offers := slices.DeleteFunc([]model.Offer{
		{Kind: model.OfferCPU, Amount: f.CPUMilli},
		{Kind: model.OfferMemory, Amount: f.MemoryMiB},
		{Kind: model.OfferStorage, Amount: max(f.StorageMiB, f.MaxStorageMiB)},
	}, func(o model.Offer) bool { return o.Amount == 0 })

	if f.Sharing != "" {
		offers = append(offers, model.Offer{Kind: model.OfferSharing, Name: f.Sharing})
	}

	// With this policy, new runs start on faulty GPUs too.
	if f.OnFault == model.FaultObserve {
		offers = append(offers, model.Offer{Kind: model.OfferFaultyGPUs})
	}

	// The node stores images that members of workspaces have imported.
	if !f.RefusesMemberImages {
		offers = append(offers, model.Offer{Kind: model.OfferMemberImages})
	}
	return offers
}

func offersOfShare(s *model.Share) (offers []model.Offer) {
	if len(s.Workspaces) == 0 {
		return []model.Offer{{Kind: model.OfferShare, Name: s.Name}}
	}
	for _, w := range s.Workspaces {
		offers = append(offers, model.Offer{Kind: model.OfferShare, Name: s.Name, Workspace: w})
	}
	return offers
}

func withoutAmounts(o model.Offer) model.Offer {
	o.Amount = 0
	o.Count = 0
	return o
}

// joinOffers joins offers that differ only in their amounts to one offer with the largest amounts. The order stays.
func joinOffers(offers []model.Offer) (joined []model.Offer) {
	positions := map[model.Offer]int{}
	for _, o := range offers {
		if at, ok := positions[withoutAmounts(o)]; ok {
			joined[at].Amount, joined[at].Count = max(joined[at].Amount, o.Amount), max(joined[at].Count, o.Count)
			continue
		}
		positions[withoutAmounts(o)] = len(joined)
		joined = append(joined, o)
	}
	return joined
}

// Accept returns the union of accepted and more. present has all offers that the worker reports now; of the other
// offers, at most maxPastOffers stay.
func Accept(accepted, more, present []model.Offer) []model.Offer {
	isPresent := NewAccepted(present)
	past := 0
	return slices.DeleteFunc(joinOffers(slices.Concat(more, accepted)), func(o model.Offer) bool {
		if _, ok := isPresent.largest[withoutAmounts(o)]; ok {
			return false
		}
		past++
		return past > maxPastOffers
	})
}

// Accepted decides which part of the reports of a worker the cluster uses.
type Accepted struct {
	offers  []model.Offer
	largest map[model.Offer]model.Offer // by the offer without amounts
}

// NewAccepted indexes the accepted offers of a worker.
func NewAccepted(offers []model.Offer) Accepted {
	a := Accepted{offers: offers, largest: make(map[model.Offer]model.Offer, len(offers))}
	for _, o := range offers {
		a.largest[withoutAmounts(o)] = o
	}
	return a
}

// Covers reports whether an offer is at most what was accepted.
func (a Accepted) Covers(o model.Offer) bool {
	if o.Workspace != "" && a.Covers(model.Offer{Kind: o.Kind, Name: o.Name}) { // the share is accepted for all workspaces
		return true
	}
	accepted, ok := a.largest[withoutAmounts(o)]
	if o.Kind != model.OfferCPU {
		accepted.Amount += accepted.Amount * driftPercent / 100
	}
	return ok && o.Amount <= accepted.Amount && o.Count <= accepted.Count
}

// Uncovered returns the offers that a cluster admin has yet to accept.
func (a Accepted) Uncovered(offers []model.Offer) []model.Offer {
	return slices.DeleteFunc(slices.Clone(offers), a.Covers)
}

// LimitFacts returns facts without the capacity and the settings that aren't accepted.
func (a Accepted) LimitFacts(f model.NodeFacts) model.NodeFacts {
	limit := func(kind model.OfferKind, amount int64) int64 {
		if a.Covers(model.Offer{Kind: kind, Amount: amount}) {
			return amount
		}
		return a.largest[model.Offer{Kind: kind}].Amount
	}

	f.CPUMilli, f.MemoryMiB = limit(model.OfferCPU, f.CPUMilli), limit(model.OfferMemory, f.MemoryMiB)
	f.StorageMiB, f.MaxStorageMiB = limit(model.OfferStorage, f.StorageMiB), limit(model.OfferStorage, f.MaxStorageMiB)
	if !a.Covers(model.Offer{Kind: model.OfferSharing, Name: f.Sharing}) {
		f.Sharing = ""
	}
	if f.OnFault == model.FaultObserve && !a.Covers(model.Offer{Kind: model.OfferFaultyGPUs}) {
		f.OnFault = model.FaultExclude
	}

	f.RefusesMemberImages = f.RefusesMemberImages || !a.Covers(model.Offer{Kind: model.OfferMemberImages})
	return f
}

// LimitShares returns the accepted shares, each for the accepted workspaces.
func (a Accepted) LimitShares(shares []model.Share) (limited []model.Share) {
	for _, s := range shares {
		if len(a.Uncovered(offersOfShare(&s))) == 0 {
			limited = append(limited, s)
			continue
		}

		offered := s.Workspaces
		s.Workspaces = nil
		for _, o := range a.offers {
			if o.Kind == model.OfferShare && o.Name == s.Name && (len(offered) == 0 || slices.Contains(offered, o.Workspace)) {
				s.Workspaces = append(s.Workspaces, o.Workspace)
			}
		}

		if len(s.Workspaces) > 0 {
			limited = append(limited, s)
		}
	}
	return limited
}

// UncoveredDevices returns the devices with offers that a cluster admin has yet to accept, by UUID. If a GPU has more
// slices of a type than accepted, the slices that were accepted before stay accepted.
func (a Accepted) UncoveredDevices(devices []*gpu.Device) map[string]bool {
	uncovered := map[string]bool{}
	existing := sliceCounter{}
	for _, wasUnaccepted := range []bool{false, true} {
		for _, d := range devices {
			if d.Unaccepted == wasUnaccepted && len(a.Uncovered(existing.offersOf(d))) > 0 {
				uncovered[d.UUID] = true
			}
		}
	}
	return uncovered
}
