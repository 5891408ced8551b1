package native

import (
	"context"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

// A gang is a job whose ranks (containers) start together, often on several hosts. The state stores only the ranks.
// The instance that stands for the whole gang is computed from them.

// presentGang describes a whole gang from the results of present for its ranks. A rank with a problem that
// isn't in the state, such as an unreachable node, decides the status of the gang.
func presentGang(v *api.View, gang *model.Instance, present func(*api.View, *model.Instance) *model.Instance) *model.Instance {
	var ranks []*model.Instance
	for m := range state.JobsOf(v, gang) {
		ranks = append(ranks, present(v, m))
	}
	deciding := slices.IndexFunc(ranks, func(m *model.Instance) bool {
		return m.Status == gang.Status && slices.Contains(
			[]string{model.ReasonNodeUnreachable, model.ReasonGPUFaulty, model.ReasonGPUDrained, model.ReasonDiskFull, model.ReasonVolumeIncoming}, m.Reason)
	})
	if deciding < 0 {
		deciding = max(0, slices.IndexFunc(ranks, func(m *model.Instance) bool { return m.Run == gang.Run }))
	}
	out := model.DescribeGang(ranks, ranks[deciding])
	out.Price = priceOfAll(ranks)
	return out
}

// joinGangs replaces the ranks of each gang in a list by one row for the whole gang.
func joinGangs(v *api.View, rows []*model.Instance) ([]*model.Instance, error) {
	joined, isListed := make([]*model.Instance, 0, len(rows)), map[string]bool{}
	for _, row := range rows {
		if row.Group == "" {
			joined = append(joined, row)
		} else if !isListed[row.Group] {
			gang, err := v.FindInstance(model.GangID(row.Group), row.Workspace)
			if err != nil {
				return nil, err
			}
			joined, isListed[row.Group] = append(joined, PresentInstance(v, gang)), true
		}
	}
	return joined, nil
}

// nameGangs gives the entries of the ranks of a gang the id and the name of the whole gang.
func nameGangs(v *api.View, entries []*model.QueueEntry) {
	for at, e := range entries {
		if rank := v.View.Instance(e.Instance); rank != nil && rank.Group != "" { // a hidden entry has no instance
			entries[at] = new(*e)
			entries[at].Instance, entries[at].Name = model.GangID(rank.Group), rank.JobName()
		}
	}
}

// priceOfAll returns the price of the active runs of all ranks, with the earliest end of a budget; nil: no run has a price.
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

// isPaidShorter reports whether the budget for a ends before the budget for b. A zero PaidUntil means no end.
func isPaidShorter(a, b *model.RunPrice) bool {
	return !a.PaidUntil.IsZero() && (b.PaidUntil.IsZero() || a.PaidUntil.Before(b.PaidUntil))
}

// withFirstRank returns a handler for a request about one container. For a whole gang, handle gets the first rank.
func withFirstRank[I, O any](
	handle func(context.Context, *api.View, *model.Instance, *I) (*O, error),
) func(context.Context, *api.View, *model.Instance, *I) (*O, error) {
	return func(ctx context.Context, v *api.View, inst *model.Instance, in *I) (*O, error) {
		return handle(ctx, v, state.FirstRank(v.View, inst), in)
	}
}
