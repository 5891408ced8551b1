package state

import (
	"slices"
	"time"

	"berth/internal/message"
	"berth/model"
	"berth/state/billing"
)

// A gang is a job whose containers, called ranks, work together. The scheduler suggests a node for each rank, as one
// Placement per rank, and this file carries out those suggestions. A gang needs all of its ranks, so it's placed as a
// whole or not at all.

// placeGang places all ranks of a gang or none. If one can't be placed, they all stay queued and show that rank's
// reason.
func (t placer) placeGang(ranks []Placement) {
	reason, why := t.checkGangPaths(ranks)
	if reason == "" {
		reason, why = t.withSavepoint(func() (string, message.Text) {
			return t.tryPlaceGang(ranks, t.place)
		})
	}

	if reason != "" {
		const placeReserved = false // no resources are kept free for the gang
		for i := range ranks {
			run := runs.Get(t, "id", ranks[i].Run)
			t.runs.setWaitingReason(run, reason, why, placeReserved)
		}
		return
	}

	t.connectGang(ranks)
}

// placeFunc places a run and returns an empty reason, or returns why the run can't be placed.
type placeFunc func(run *model.Run, s *Suggestion, q billing.Quote) (reason, message string)

// tryPlaceGang places the ranks one at a time. If one can't be placed, it returns the reason, and the caller must roll
// back the earlier ones.
func (t placer) tryPlaceGang(ranks []Placement, place placeFunc) (reason string, why message.Text) {
	firstRun := runs.Get(t, "id", ranks[0].Run)
	if len(ranks) != firstRun.Size {
		return model.ReasonWaitingForGang,
			message.New("waiting for resources: only %d of %d ranks fit", len(ranks), firstRun.Size)
	}

	unplacedRate := int64(0) // the hourly price of the ranks that aren't placed yet
	for i := range ranks {
		unplacedRate += quoteFor(t, &firstRun.Resources, &ranks[i].Suggestion).Rate
	}

	for i := range ranks {
		s := &ranks[i].Suggestion
		run := t.pendingRun(&ranks[i]) // nil if the run is listed twice, since it's no longer pending
		if run == nil || s.Kind != SuggestPlace {
			return model.ReasonWaitingForGang, message.New("waiting for resources for %d ranks", firstRun.Size)
		}

		// The budgets must be able to pay for this rank and all later ones together.
		request := newAdmissionRequest(t, run, s, t.at)
		unplacedRate -= request.quote.Rate
		request.quote.OtherRanksRate = unplacedRate

		onOtherNode := func(p Placement) bool { return p.Suggestion.Node != s.Node }
		request.quote.IsGangOnOneNode = !slices.ContainsFunc(ranks, onOtherNode)

		// Check the workspace's limits and budgets, and then place the rank.
		if denial := t.admit(request); denial != nil {
			reason = string(denial.Code)
			why = denial.Text
		} else {
			reason, why.Message = place(run, s, request.quote)
		}
		if reason == "" {
			continue
		}

		// This rank was refused. If earlier ranks did fit, add their number to the message.
		if i > 0 {
			why = why.Prefix("only %d of %d ranks fit: ", i, run.Size)
		}
		return reason, why
	}
	return "", message.Text{}
}

// leadingGangSize returns how many placements at the start of the list belong to one gang, and so must be applied
// together. It returns 0 if none of them puts a run on a node, because they can then be applied one by one.
func (t placer) leadingGangSize(placements []Placement) (size int) {
	gangID := ""
	placesAny := false
	for i := range placements {
		run := t.pendingRun(&placements[i])
		isRank := run != nil && run.Group != ""
		if !isRank {
			break
		}
		if i > 0 && run.Group != gangID {
			break
		}

		gangID = run.Group
		size = i + 1
		placesAny = placesAny || placements[i].Suggestion.Kind == SuggestPlace
	}

	if !placesAny {
		return 0
	}
	return size
}

// GangRefusal does a dry run of placing a gang on the suggested nodes and devices, and returns why the placement would
// be refused. The reason is empty if it would succeed. If ignoresDevices is true, only limits are checked, and the
// devices don't have to be free yet.
func (v View) GangRefusal(ranks []Placement, now time.Time, ignoresDevices bool) (reason, message string) {
	t := v.forkAt(now)
	place := t.placer.place
	if ignoresDevices {
		place = t.placer.assignWithoutDevices
	}

	reason, why := t.placer.checkGangPaths(ranks)
	if reason == "" {
		reason, why = t.placer.tryPlaceGang(ranks, place)
	}
	return reason, why.Message
}

// assignWithoutDevices is a placeFunc for dry runs. It counts a run toward limits and budgets, but reserves no devices.
func (t placer) assignWithoutDevices(run *model.Run, s *Suggestion, q billing.Quote) (reason, message string) {
	t.assign(run, nodes.Get(t, "id", s.Node), s, q, t.epoch(), nil)
	return "", ""
}
