package fit

import (
	"fmt"
	"testing"

	"berth/model"
)

// A disk that other files have filled at the join needs no acceptance when it is free again.
func TestFreeStorageIsNoNewHardware(t *testing.T) {
	accepted := NewAccepted(OffersOf(&model.NodeFacts{StorageMiB: 100, MaxStorageMiB: 1000}, nil, nil))
	free := model.NodeFacts{StorageMiB: 1000, MaxStorageMiB: 1000}
	if waiting := accepted.Uncovered(OffersOf(&free, nil, nil)); len(waiting) > 0 || accepted.LimitFacts(free) != free {
		t.Errorf("%v waits, and runs get %+v", waiting, accepted.LimitFacts(free))
	}
}

func TestImagesOfMembersNeedAcceptance(t *testing.T) {
	accepted := NewAccepted(OffersOf(&model.NodeFacts{RefusesMemberImages: true}, nil, nil))
	if !accepted.LimitFacts(model.NodeFacts{}).RefusesMemberImages {
		t.Error("the worker gets the images of members")
	}
}

// With auto_accept, a worker could otherwise fill the memory of the servers with offers that it withdraws again.
func TestPastOffersAreLimited(t *testing.T) {
	var accepted []model.Offer
	for i := range maxPastOffers + 1 {
		accepted = append(accepted, model.Offer{Kind: model.OfferShare, Name: fmt.Sprint(i)})
	}
	present := []model.Offer{{Kind: model.OfferCPU, Amount: 1}}
	if now := Accept(accepted, present, present); len(now) != maxPastOffers+1 || !NewAccepted(now).Covers(present[0]) {
		t.Errorf("%d offers are accepted", len(now))
	}
}
