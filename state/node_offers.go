package state

import (
	"fmt"
	"slices"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
)

// A node receives the secrets of its runs, so a compromised worker could attract secrets by reporting hardware that it
// doesn't have. Any hardware or setting that lets more runs fit is therefore only an "offer". Runs can't use it until
// a cluster admin or the AutoAccept policy has accepted it. Until then, the offer is "waiting".
//
// Node.Offers holds everything that the worker reported. Node.Facts and Node.Shares hold only what was accepted.

// AcceptNode lets runs use the new or changed hardware of a worker.
type AcceptNode struct {
	Node string `cbor:"1,keyasint"`
	// IfIndex is the Offers.WaitingIndex that the caller saw when reviewing the offers. The command fails if the offers
	// have changed since. Zero skips this check.
	IfIndex uint64 `cbor:"2,keyasint,omitempty"`
}

func (c *AcceptNode) apply(t *entryTx) error {
	n, err := t.nodes.require(c.Node)
	if err != nil {
		return err
	}
	if !n.HasWaitingHardware() {
		return nil
	}
	if c.IfIndex != 0 && c.IfIndex != n.Offers.WaitingIndex {
		return model.Errorf(model.CodeConflict,
			"can't accept hardware on node %s: it has changed since you reviewed it", n.Name).
			Advise("To review it: `berth admin node get %s`", n.Name)
	}

	t.nodes.acceptOffers(n, "by "+t.env.Principal)
	return nil
}

// acceptOffers accepts all of a worker's waiting offers. by goes into the event, as in "by alice" or "automatically".
func (t nodeRules) acceptOffers(n *model.Node, by string) {
	t.addAcceptedEvent(n, by, n.Offers.Waiting)
	t.storeOffers(n, *n.Offers, model.AllReportParts)
}

func (t nodeRules) addAcceptedEvent(n *model.Node, by string, offers []model.Offer) {
	list := shortList(model.DescribeOffers(offers))
	t.addEventOf("node.hardware_accepted", n, "", fmt.Sprintf("hardware on node %s accepted %s: %s", n.Name, by, list))
}

// reviewOffers updates a worker's offers from its report, accepts those that the AutoAccept policy allows, and
// announces the rest. Call it after applying the report to the node and its devices.
func (t nodeRules) reviewOffers(n *model.Node, r *model.Report) {
	if n.Role != model.NodeWorker {
		return
	}

	// Skip a report that says nothing about hardware or readiness. Readiness matters after a cluster restore: becoming
	// ready lets the node take runs again, and the restore may have brought back outdated device rows.
	if r.Parts() == 0 && r.Ready == nil {
		return
	}

	var previous model.Offers
	if n.Offers != nil {
		previous = *n.Offers
	}

	// Merge in what the worker has just reported. The caller has already copied it from the report to n.
	reported := previous
	if r.Facts != nil {
		reported.Facts = new(n.Facts)
	}
	if r.Shares != nil {
		reported.Shares = n.Shares
	}

	policy := t.cluster().AutoAccept
	partsToAccept := t.partsAcceptedOnJoin(n, policy, reported.Unreported&r.Parts())

	// Each part gets only one chance to be accepted on join, and all chances end once the worker is ready.
	reported.Unreported &^= r.Parts()
	if n.Ready {
		reported.Unreported = 0
	}

	n = t.storeOffers(n, reported, partsToAccept)
	t.announceOrAcceptOffers(n, &previous, policy)
}

// partsAcceptedOnJoin returns the report parts whose offers count as hardware that the worker joined with, and so need
// no approval. A worker reports its hardware in parts, such as the GPUs and the shared directories. firstReported are
// those that it has just sent for the first time. They count only within JoiningTime, or else a worker could withhold
// a part in order to slip in other hardware later.
func (t nodeRules) partsAcceptedOnJoin(
	n *model.Node, policy model.AutoAccept, firstReported model.ReportParts,
) model.ReportParts {
	stillJoining := !t.at.After(n.CreatedAt.Add(model.JoiningTime))
	if policy != model.AutoAcceptNever && stillJoining {
		return firstReported
	}
	return 0
}

// announceOrAcceptOffers adds events that say how a worker's offers differ from previous. Under AutoAcceptAlways, it
// accepts the waiting offers instead of announcing them.
func (t nodeRules) announceOrAcceptOffers(n *model.Node, previous *model.Offers, policy model.AutoAccept) {
	// fit.Accepted serves as a set of offers here. Uncovered returns the offers that the set doesn't cover.
	newlyAccepted := fit.NewAccepted(previous.Accepted).Uncovered(n.Offers.Accepted)
	if len(newlyAccepted) > 0 {
		t.addAcceptedEvent(n, "on join", newlyAccepted)
	}

	// Offers that were already waiting have been announced before.
	wasWaiting := fit.NewAccepted(previous.Waiting).Covers
	newlyWaiting := slices.DeleteFunc(slices.Clone(n.Offers.Waiting), wasWaiting)
	switch {
	case n.HasWaitingHardware() && policy == model.AutoAcceptAlways:
		t.acceptOffers(n, "automatically")
	case len(newlyWaiting) > 0:
		t.addEventOf("node.hardware_waiting", n, gpu.ReasonUnaccepted, fmt.Sprintf(
			"new or changed hardware on node %s won't be used until accepted: %s. If this is expected: berth admin node accept %s",
			n.Name, shortList(model.DescribeOffers(newlyWaiting)), n.Name))
	}
}

// storeOffers stores offers as a node's Offers, after accepting those that come from the report parts in accept. It
// updates the node and its devices so that runs can use only accepted hardware, and returns the updated node.
func (t nodeRules) storeOffers(old *model.Node, offers model.Offers, accept model.ReportParts) *model.Node {
	nodeDevices := slices.Collect(devices.Scan(t, "node", old.ID))
	current := fit.OffersOf(offers.Facts, offers.Shares, nodeDevices)
	if accept != 0 {
		var toAccept []model.Offer
		for _, offer := range current {
			if offer.Kind.Part()&accept != 0 {
				toAccept = append(toAccept, offer)
			}
		}
		offers.Accepted = fit.Accept(offers.Accepted, toAccept, current)
	}

	// Every other offer has to wait.
	accepted := fit.NewAccepted(offers.Accepted)
	if waiting := accepted.Uncovered(current); !slices.Equal(waiting, offers.Waiting) {
		offers.Waiting = waiting
		offers.WaitingIndex = t.index
	}

	// The node's own fields show only what was accepted.
	n := *old
	n.Offers = &offers
	n.Shares = accepted.LimitShares(offers.Shares)
	if offers.Facts != nil {
		n.Facts = accepted.LimitFacts(*offers.Facts)
	}
	t.put(&n)

	// Flag the GPUs that runs can't use yet, and clear the flag on the others.
	unaccepted := accepted.UncoveredDevices(nodeDevices)
	for _, d := range nodeDevices {
		if !d.Missing && d.Unaccepted != unaccepted[d.UUID] {
			changed := *d
			changed.Unaccepted = unaccepted[d.UUID]
			t.devices.put(&changed)
		}
	}
	return &n
}

// revokeGPU removes the accepted offers for a GPU that has permanently left its node.
func (t nodeRules) revokeGPU(d *gpu.Device) {
	old := nodes.Get(t, "id", d.Node)
	if old.Offers == nil {
		return
	}

	n := *old
	offers := *old.Offers
	offers.Accepted = slices.DeleteFunc(slices.Clone(offers.Accepted), func(o model.Offer) bool {
		return o.GPU == d.UUID
	})
	n.Offers = &offers
	t.put(&n)
}
