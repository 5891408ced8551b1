package fit

import (
	"fmt"
	"testing"

	"berth/gpu"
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

func TestOtherVendorNeedsAcceptance(t *testing.T) {
	of := func(vendor string) []model.Offer {
		return OffersOf(nil, nil, []*gpu.Device{{Info: gpu.Info{UUID: "GPU-1", Vendor: vendor}}})
	}
	if len(NewAccepted(of("NVIDIA")).Uncovered(of("AMD"))) != 1 {
		t.Error("the GPU gets the runs for another vendor")
	}
}

// An operator who takes a workspace from a share needs no acceptance, also while another workspace waits.
func TestAcceptedWorkspacesOfShare(t *testing.T) {
	share := func(workspaces ...string) []model.Share { return []model.Share{{Name: "data", Workspaces: workspaces}} }
	for _, c := range []struct {
		accepted, reported []model.Share
		want               string
	}{
		{share(), share("a"), "[a]"},
		{share("a", "b"), share("b", "c"), "[b]"},
	} {
		got := NewAccepted(OffersOf(nil, c.accepted, nil)).LimitShares(c.reported)
		if len(got) != 1 || fmt.Sprint(got[0].Workspaces) != c.want {
			t.Errorf("accepted %v, reported %v: runs get %v", c.accepted, c.reported, got)
		}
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
