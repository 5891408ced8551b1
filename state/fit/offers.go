package fit

import (
	"slices"

	"berth/gpu"
	"berth/model"
)

// An offer is something that a worker node reports about itself and that lets more runs fit on it, such as a GPU, an
// amount of memory, or a setting. A node receives the secrets of the runs placed on it, so a malicious one could
// overstate its offers in order to attract runs and steal their secrets. A cluster admin therefore has to accept new or
// larger offers. The cluster stores each worker's accepted offers, and ignores anything that a report claims beyond
// them (see Accepted).
//
// In this file, a share is a directory on the host that runs can mount, facts are a node's reported capacity and
// settings, and a MIG slice is a hardware partition of a GPU.

// driftPercent is how far memory and storage can exceed the accepted amount. Kernel and GPU driver updates change these
// amounts slightly.
const driftPercent = 5

// maxPastOffers limits how many accepted offers are remembered after a worker has stopped reporting them.
const maxPastOffers = model.MaxNodeDevices

// OffersOf returns what a worker currently offers. facts can be nil.
func OffersOf(facts *model.NodeFacts, shares []model.Share, devices []*gpu.Device) []model.Offer {
	var offers []model.Offer
	counter := sliceCounter{}
	for _, d := range devices {
		offers = append(offers, counter.offersOf(d)...)
	}
	if facts != nil {
		offers = append(offers, offersOfFacts(facts)...)
	}
	for i := range shares {
		offers = append(offers, offersOfShare(&shares[i])...)
	}
	return joinOffers(offers)
}

// sliceCounter counts identical MIG slices. It's keyed by their offer, without amounts.
type sliceCounter map[model.Offer]int

// offersOf returns a device's offers. A GPU's identical MIG slices are counted across calls, so the offer for the third
// one has a Count of 3.
func (c sliceCounter) offersOf(d *gpu.Device) []model.Offer {
	if d.Missing || d.Unusable != "" {
		return nil
	}
	if d.Parent == "" { // a whole GPU, not a slice
		return []model.Offer{{
			Kind:   model.OfferGPU,
			GPU:    d.UUID,
			Vendor: d.Vendor,
			Name:   d.Type,
			Amount: d.MemoryMiB,
		}}
	}

	o := offerOfSlices(&d.Info)
	key := withoutAmounts(o)
	c[key]++
	o.Count = c[key]
	return []model.Offer{o}
}

// offerOfSlices returns the offer for a MIG slice. It omits the UUID, which can change when the slice is recreated.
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
	offers := []model.Offer{
		{Kind: model.OfferCPU, Amount: f.CPUMilli},
		{Kind: model.OfferMemory, Amount: f.MemoryMiB},
		{Kind: model.OfferStorage, Amount: max(f.StorageMiB, f.MaxStorageMiB)},
	}
	offers = slices.DeleteFunc(offers, func(o model.Offer) bool { return o.Amount == 0 })

	if f.Sharing != "" {
		offers = append(offers, model.Offer{Kind: model.OfferSharing, Name: f.Sharing})
	}

	// This policy lets new runs start on faulty GPUs.
	if f.OnFault == model.FaultObserve {
		offers = append(offers, model.Offer{Kind: model.OfferFaultyGPUs})
	}

	// The node is willing to store images that workspace members have imported.
	if !f.RefusesMemberImages {
		offers = append(offers, model.Offer{Kind: model.OfferMemberImages})
	}
	return offers
}

// offersOfShare returns an offer for each workspace and each user that can use s. If all workspaces or all users can, a
// single offer stands for them.
func offersOfShare(s *model.Share) (offers []model.Offer) {
	if len(s.Workspaces) == 0 {
		offers = append(offers, model.Offer{Kind: model.OfferShare, Name: s.Name})
	}
	for _, w := range s.Workspaces {
		offers = append(offers, model.Offer{Kind: model.OfferShare, Name: s.Name, Workspace: w})
	}

	if !s.IsLimited {
		return append(offers, model.Offer{Kind: model.OfferShareUser, Name: s.Name})
	}
	for _, user := range s.Users {
		offers = append(offers, model.Offer{Kind: model.OfferShareUser, Name: s.Name, User: user})
	}
	return offers
}

// withoutAmounts returns o with only the fields that identify what's being offered.
func withoutAmounts(o model.Offer) model.Offer {
	o.Amount = 0
	o.Count = 0
	return o
}

// joinOffers merges offers that differ only in their amounts, keeping the largest amounts. It preserves their order.
func joinOffers(offers []model.Offer) (joined []model.Offer) {
	positions := map[model.Offer]int{}
	for _, o := range offers {
		key := withoutAmounts(o)
		if at, ok := positions[key]; ok {
			joined[at].Amount = max(joined[at].Amount, o.Amount)
			joined[at].Count = max(joined[at].Count, o.Count)
			continue
		}
		positions[key] = len(joined)
		joined = append(joined, o)
	}
	return joined
}

// Accept returns the union of the offers that were already accepted and the added ones. current lists everything that
// the worker offers right now. The result keeps at most maxPastOffers offers that the worker no longer makes.
func Accept(accepted, added, current []model.Offer) []model.Offer {
	stillOffered := make(map[model.Offer]bool, len(current))
	for _, o := range current {
		stillOffered[withoutAmounts(o)] = true
	}
	union := joinOffers(slices.Concat(added, accepted))

	// The added offers come first in the union, so the past offers that are dropped are the oldest ones.
	past := 0
	return slices.DeleteFunc(union, func(o model.Offer) bool {
		if stillOffered[withoutAmounts(o)] {
			return false
		}
		past++
		return past > maxPastOffers
	})
}

// Accepted holds the offers that a cluster admin has accepted from one worker. Its methods check the worker's reports
// against those offers, and remove whatever goes beyond them.
type Accepted struct {
	offers  []model.Offer
	largest map[model.Offer]model.Offer // keyed by the offer without amounts
}

// NewAccepted indexes a worker's accepted offers.
func NewAccepted(offers []model.Offer) Accepted {
	a := Accepted{offers: offers, largest: make(map[model.Offer]model.Offer, len(offers))}
	for _, o := range offers {
		a.largest[withoutAmounts(o)] = o
	}
	return a
}

// Covers reports whether o stays within what was accepted.
func (a Accepted) Covers(o model.Offer) bool {
	// Only offers of shares name a workspace or a user. A share that's accepted for all is accepted for each of them.
	if (o.Workspace != "" || o.User != "") && a.Covers(model.Offer{Kind: o.Kind, Name: o.Name}) {
		return true
	}

	// Memory and storage may drift a little above the accepted amount, but CPU may not.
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

func (a Accepted) coversAll(offers []model.Offer) bool {
	return len(a.Uncovered(offers)) == 0
}

// LimitFacts returns f without any capacity or settings that haven't been accepted.
func (a Accepted) LimitFacts(f model.NodeFacts) model.NodeFacts {
	// limit returns amount if it's covered, and otherwise the amount that was accepted.
	limit := func(kind model.OfferKind, amount int64) int64 {
		if a.Covers(model.Offer{Kind: kind, Amount: amount}) {
			return amount
		}
		return a.largest[model.Offer{Kind: kind}].Amount
	}

	f.CPUMilli = limit(model.OfferCPU, f.CPUMilli)
	f.MemoryMiB = limit(model.OfferMemory, f.MemoryMiB)
	f.StorageMiB = limit(model.OfferStorage, f.StorageMiB)
	f.MaxStorageMiB = limit(model.OfferStorage, f.MaxStorageMiB)

	if !a.Covers(model.Offer{Kind: model.OfferSharing, Name: f.Sharing}) {
		f.Sharing = ""
	}
	if f.OnFault == model.FaultObserve && !a.Covers(model.Offer{Kind: model.OfferFaultyGPUs}) {
		f.OnFault = model.FaultExclude
	}
	if !a.Covers(model.Offer{Kind: model.OfferMemberImages}) {
		f.RefusesMemberImages = true
	}
	return f
}

// LimitShares returns the accepted shares, each restricted to the workspaces and users that it was accepted for.
func (a Accepted) LimitShares(shares []model.Share) (limited []model.Share) {
	for _, s := range shares {
		if a.coversAll(offersOfShare(&s)) {
			limited = append(limited, s)
			continue
		}

		// An offer that names no user or workspace stands for all of them.
		acceptedForAllUsers := a.Covers(model.Offer{Kind: model.OfferShareUser, Name: s.Name})
		if !acceptedForAllUsers {
			s.Users = a.acceptedUsers(&s)
			s.IsLimited = true
		}

		acceptedForAllWorkspaces := a.Covers(model.Offer{Kind: model.OfferShare, Name: s.Name})
		if !acceptedForAllWorkspaces {
			s.Workspaces = a.acceptedWorkspaces(&s)
			if len(s.Workspaces) == 0 {
				continue // an empty list would allow all of them
			}
		}
		limited = append(limited, s)
	}
	return limited
}

// acceptedUsers returns the users that share s is both offered to and accepted for.
func (a Accepted) acceptedUsers(s *model.Share) (users []string) {
	for _, o := range a.offers {
		if o.Kind == model.OfferShareUser && o.Name == s.Name && s.AllowsUser(o.User) {
			users = append(users, o.User)
		}
	}
	return users
}

// acceptedWorkspaces returns the workspaces that share s is both offered to and accepted for.
func (a Accepted) acceptedWorkspaces(s *model.Share) (workspaces []string) {
	offeredToAll := len(s.Workspaces) == 0
	for _, o := range a.offers {
		isThisShare := o.Kind == model.OfferShare && o.Name == s.Name
		if isThisShare && (offeredToAll || slices.Contains(s.Workspaces, o.Workspace)) {
			workspaces = append(workspaces, o.Workspace)
		}
	}
	return workspaces
}

// UncoveredDevices returns the UUIDs of the devices that a cluster admin has yet to accept. If a GPU has more slices of
// one type than were accepted, the ones that were accepted before stay accepted.
func (a Accepted) UncoveredDevices(devices []*gpu.Device) map[string]bool {
	uncovered := map[string]bool{}
	counter := sliceCounter{}
	check := func(d *gpu.Device) {
		if !a.coversAll(counter.offersOf(d)) {
			uncovered[d.UUID] = true
		}
	}

	// Count the previously accepted devices first, so that they're the ones that fit within the accepted count.
	for _, d := range devices {
		if !d.Unaccepted {
			check(d)
		}
	}
	for _, d := range devices {
		if d.Unaccepted {
			check(d)
		}
	}
	return uncovered
}
