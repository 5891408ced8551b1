package native

import (
	"context"
	"slices"

	"berth/api"
	"berth/model"
	"berth/state"
)

// A gang is a job whose members (containers) start together, often on several hosts. The state stores only the members.
// The instance that stands for the whole gang is computed from them.

// presentGang describes a whole gang from the results of present for its members. A member with a problem that
// isn't in the state, such as an unreachable node, decides the status of the gang.
func presentGang(v *api.View, gang *model.Instance, present func(*api.View, *model.Instance) *model.Instance) *model.Instance {
	var members []*model.Instance
	for m := range state.MembersOf(v, gang) {
		members = append(members, present(v, m))
	}
	deciding := slices.IndexFunc(members, func(m *model.Instance) bool {
		return m.Status == gang.Status && slices.Contains(
			[]string{model.ReasonNodeUnreachable, model.ReasonGPUFaulty, model.ReasonGPUDrained, model.ReasonDiskFull, model.ReasonVolumeArriving}, m.Reason)
	})
	if deciding < 0 {
		deciding = max(0, slices.IndexFunc(members, func(m *model.Instance) bool { return m.Run == gang.Run }))
	}
	out := model.DescribeGang(members, members[deciding])
	out.Price = priceOfAll(members)
	return out
}

// joinGangs replaces the members of each gang in a list by one row for the whole gang.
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

// nameGangs gives the entries of the members of a gang the id and the name of the whole gang.
func nameGangs(v *api.View, entries []*model.QueueEntry) {
	for at, e := range entries {
		if member := v.View.Instance(e.Instance); member != nil && member.Group != "" { // a hidden entry has no instance
			entries[at] = new(*e)
			entries[at].Instance, entries[at].Name = model.GangID(member.Group), member.JobName()
		}
	}
}

// priceOfAll returns the price of the active runs of all members, with the earliest end of a budget; nil: no run has a price.
func priceOfAll(members []*model.Instance) (sum *model.RunPrice) {
	rate := int64(0)
	for _, m := range members {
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

// withFirstMember returns a handler for a request about one container. For a whole gang, handle gets the first member.
func withFirstMember[I, O any](
	handle func(context.Context, *api.View, *model.Instance, *I) (*O, error),
) func(context.Context, *api.View, *model.Instance, *I) (*O, error) {
	return func(ctx context.Context, v *api.View, inst *model.Instance, in *I) (*O, error) {
		return handle(ctx, v, state.FirstMember(v.View, inst), in)
	}
}
