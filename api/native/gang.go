package native

import (
	"cmp"
	"context"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

// addRanks summarizes a gang's ranks in the gang. It calls present to get each rank as clients see it.
func addRanks(v *api.View, gang *model.Instance, present func(*api.View, *model.Instance) *model.Instance) {
	var ranks []*model.Instance
	for m := range state.PartsOf(v, gang) {
		ranks = append(ranks, present(v, m))
		addRank(gang, ranks[m.Rank])
	}

	if len(ranks) == 0 { // the gang is gone
		return
	}

	at := slices.IndexFunc(ranks, func(m *model.Instance) bool {
		return m.Status == gang.Status && slices.Contains(
			[]string{model.ReasonNodeUnreachable, model.ReasonGPUFaulty, model.ReasonGPUDrained, model.ReasonDiskFull, model.ReasonVolumeIncoming}, m.Reason)
	})

	if at < 0 {
		at = max(0, slices.IndexFunc(ranks, func(m *model.Instance) bool { return m.Run == gang.Run }))
	}

	m := ranks[at]
	gang.Run, gang.LatestRun, gang.Reason, gang.Price = m.Run, m.LatestRun, m.Reason, priceOfAll(ranks)
	gang.NextStart = m.NextStart
	gang.PublicPorts = m.PublicPorts
	gang.Remedy = m.Remedy
	text := m.Text()
	isAboutAll := m.Message == model.MessageRunning || m.Message == model.MessageReady || m.Reason == model.ReasonWaitingForGang
	if !isAboutAll && slices.ContainsFunc(ranks, func(other *model.Instance) bool { return other.Message != m.Message }) {
		text = text.Prefix("rank %d: ", m.Rank)
	}
	setMessage(gang, text)
}

// addRank adds a rank to a gang's totals.
func addRank(gang, m *model.Instance) {
	gang.GangRanks = append(gang.GangRanks,
		model.RankSummary{
			ID:        m.ID,
			Name:      m.Name,
			Rank:      m.Rank,
			Status:    m.Status,
			Reason:    m.Reason,
			Cost:      m.Cost,
			LatestRun: m.LatestRun,
		})

	gang.Cost = gang.Cost + m.Cost
	gang.CostRate = gang.CostRate + m.CostRate
	gang.Borrowed = gang.Borrowed || m.Borrowed
	gang.InTheWay = cmp.Or(gang.InTheWay, m.InTheWay)
	gang.MayBeRunningOn = cmp.Or(gang.MayBeRunningOn, m.MayBeRunningOn)
	if len(m.Warnings) > 0 && (len(gang.Warnings) == 0 || m.Warnings[0].EndsAt.Before(gang.Warnings[0].EndsAt)) {
		gang.Warnings = m.Warnings
	}

	if !m.EndsAt.IsZero() && (gang.EndsAt.IsZero() || m.EndsAt.Before(gang.EndsAt)) {
		gang.EndsAt = m.EndsAt
		gang.EndsReason = m.EndsReason
	}
}

// priceOfAll returns the combined price of the ranks' active runs, or nil if none has a price. The rate is the sum over
// all ranks, and the other fields come from the rank whose budget runs out first.
func priceOfAll(ranks []*model.Instance) (sum *model.RunPrice) {
	rate := int64(0)
	for _, m := range ranks {
		if p := m.Price; p != nil {
			if sum == nil || isPaidShorter(p, sum) {
				sum = new(*p)
			}
			rate += p.Rate
			sum.Rate = rate
		}
	}
	return sum
}

// isPaidShorter reports whether a's budget runs out before b's. A zero PaidUntil means that it never does.
func isPaidShorter(a, b *model.RunPrice) bool {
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
