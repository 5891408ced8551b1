package native

import (
	"cmp"
	"context"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

// A gang is a job made of several containers that start together, as in distributed training. Each container is a rank,
// numbered from 0. The gang and each of its ranks are all stored as a model.Instance.

// addRanks fills in a gang's fields from its ranks. It calls present to get each rank as clients see it.
func addRanks(v *api.View, gang *model.Instance, present func(*api.View, *model.Instance) *model.Instance) {
	var ranks []*model.Instance
	for rank := range state.PartsOf(v, gang) {
		ranks = append(ranks, present(v, rank))
		addRank(gang, ranks[rank.Rank]) // ranks come in order, so this is the one just added
	}
	if len(ranks) == 0 {
		return // the gang has been deleted
	}

	rank := representativeRank(v, gang, ranks)
	gang.Run = rank.Run
	gang.LatestRun = rank.LatestRun
	gang.Reason = rank.Reason
	gang.Price = combinedPrice(ranks)
	gang.NextStart = rank.NextStart
	gang.PublicPorts = rank.PublicPorts
	gang.Remedy = rank.Remedy

	// Say which rank the message is about, unless it applies to all of them.
	text := rank.Text()
	appliesToAll := rank.Message == model.MessageRunning ||
		rank.Message == model.MessageReady ||
		rank.Reason == model.ReasonWaitingForGang
	differs := func(other *model.Instance) bool { return other.Message != rank.Message }
	if !appliesToAll && slices.ContainsFunc(ranks, differs) {
		text = text.Prefix("rank %d: ", rank.Rank)
	}
	setMessage(gang, text)
}

// representativeRank returns the rank whose status is shown for the whole gang. It prefers a rank with a problem that
// the stored gang doesn't reflect, because the problem is only detected while building a response. An unreachable node
// is one example. Next comes a rank that can't use its GPUs, and then the rank with the gang's latest run.
func representativeRank(v *api.View, gang *model.Instance, ranks []*model.Instance) *model.Instance {
	problems := []string{
		model.ReasonNodeUnreachable,
		model.ReasonGPUFaulty,
		model.ReasonGPUDrained,
		model.ReasonDiskFull,
		model.ReasonVolumeIncoming,
	}
	for _, rank := range ranks {
		if rank.Status == gang.Status && slices.Contains(problems, rank.Reason) {
			return rank
		}
	}

	// Look for a rank that can't use its GPUs, unless that warning would hide why the gang has failed or was stopped.
	latest := v.Run(gang.Run)
	if latest != nil && (latest.Phase == model.PhaseRunning || latest.Phase == model.PhaseSucceeded) {
		for _, rank := range ranks {
			if run := v.Run(rank.Run); run != nil && run.NeedsCUDA != 0 && run.Phase == latest.Phase {
				return rank
			}
		}
	}

	for _, rank := range ranks {
		if rank.Run == gang.Run {
			return rank
		}
	}
	return ranks[0]
}

// addRank adds a rank to a gang's totals.
func addRank(gang, rank *model.Instance) {
	gang.GangRanks = append(gang.GangRanks, model.RankSummary{
		ID:        rank.ID,
		Name:      rank.Name,
		Rank:      rank.Rank,
		Status:    rank.Status,
		Reason:    rank.Reason,
		Cost:      rank.Cost,
		LatestRun: rank.LatestRun,
	})

	gang.Cost += rank.Cost
	gang.CostRate += rank.CostRate
	gang.Borrowed = gang.Borrowed || rank.Borrowed
	gang.Preempted = gang.Preempted || rank.Preempted
	gang.InTheWay = cmp.Or(gang.InTheWay, rank.InTheWay)
	gang.MayBeRunningOn = cmp.Or(gang.MayBeRunningOn, rank.MayBeRunningOn)

	// The gang shows the most urgent warnings and the earliest end time of any rank.
	if len(rank.Warnings) > 0 {
		if len(gang.Warnings) == 0 || rank.Warnings[0].EndsAt.Before(gang.Warnings[0].EndsAt) {
			gang.Warnings = rank.Warnings
		}
	}
	if !rank.EndsAt.IsZero() && (gang.EndsAt.IsZero() || rank.EndsAt.Before(gang.EndsAt)) {
		gang.EndsAt = rank.EndsAt
		gang.EndsReason = rank.EndsReason
	}
}

// combinedPrice returns the total price of the ranks' active runs, or nil if none has a price. The rate is the sum
// over all ranks. The other fields come from the rank whose budget runs out first.
func combinedPrice(ranks []*model.Instance) (sum *model.RunPrice) {
	var rate int64
	for _, rank := range ranks {
		price := rank.Price
		if price == nil {
			continue
		}

		if sum == nil || runsOutSooner(price, sum) {
			sum = new(*price)
		}
		rate += price.Rate
		sum.Rate = rate
	}
	return sum
}

// runsOutSooner reports whether a's budget runs out before b's. A zero PaidUntil means that it never does.
func runsOutSooner(a, b *model.RunPrice) bool {
	return !a.PaidUntil.IsZero() && (b.PaidUntil.IsZero() || a.PaidUntil.Before(b.PaidUntil))
}

// withFirstRank wraps a handler that acts on a single container, so that it gets rank 0 when a request names a gang.
func withFirstRank[I, O any](
	handle func(context.Context, *api.View, *model.Instance, *I) (*O, error),
) func(context.Context, *api.View, *model.Instance, *I) (*O, error) {
	return func(ctx context.Context, v *api.View, inst *model.Instance, in *I) (*O, error) {
		return handle(ctx, v, state.FirstRank(v.View, inst), in)
	}
}
