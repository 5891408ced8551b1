package state

import (
	"cmp"
	"fmt"
	"strings"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// A workspace's limits cap its runs, GPUs, time and spending. Two things restrict how its owners can set them. The plan
// is the workspace's tier, such as basic or pro, and decides which limits can be changed. A ceiling, which a cluster
// admin sets, is the highest value allowed for a limit. A nil limit or ceiling means unlimited.
// docs/internals/rules/admission.md lists the plan and role that each limit requires.

// changeLimits changes a workspace's plan, limits and ceilings. An unchanged value needs no permission, so a client can
// send back what it got from a GET request.
func (t workspaceRules) changeLimits(w *model.Workspace, plan *model.Plan, limits, ceilings *model.LimitChanges) error {
	changesPlan := plan != nil && *plan != w.Plan
	changesCeilings := *withoutUnchanged(ceilings, &w.Limits.Ceilings) != model.LimitChanges{}
	if changesPlan || changesCeilings {
		if err := t.requireAdmin(); err != nil {
			return err
		}
	}

	if changesPlan {
		w.Plan = *plan
		t.limitToPlan(w)
	}

	// Apply the new limits. ChangeLimits calls its last argument to check each change.
	oldSpendingLimit := w.Limits.SpendingLimit
	oldGuarantee := w.GuaranteedMilli()
	changes := withoutUnchanged(limits, &w.Limits.LimitTable)
	check := func(l *model.Limit, value *int64) error { return t.checkLimit(w, l, value) }
	if err := model.ChangeLimits(&w.Limits.LimitTable, changes, "", check); err != nil {
		return err
	}
	if err := t.checkGuarantee(w, oldGuarantee); err != nil {
		return err
	}

	if err := model.ChangeLimits(&w.Limits.Ceilings, ceilings, "ceilings.", checkCeiling); err != nil {
		return err
	}
	return t.changeSpendingLimit(w, oldSpendingLimit)
}

// withoutUnchanged returns the changes that differ from the current limits.
func withoutUnchanged(changes *model.LimitChanges, current *model.LimitValues) *model.LimitChanges {
	filtered := *changes
	for _, l := range model.Limits {
		// LimitIn returns a pointer to the table's field for limit l.
		change := model.LimitIn(&filtered, l)
		old := *model.LimitIn(current, l)
		// Two limits are equal if neither is above the other. IsAbove treats nil as unlimited.
		unchanged := !model.IsAbove(change.Value, old) && !model.IsAbove(old, change.Value)
		if unchanged {
			*change = model.Optional[int64]{}
		}
	}
	return &filtered
}

// checkLimit checks that the caller can set w's limit l to value, where nil means no limit. If a cluster admin sets a
// limit above its ceiling, checkLimit raises the ceiling to match.
func (t workspaceRules) checkLimit(w *model.Workspace, l *model.Limit, value *int64) error {
	errNotAdmin := t.requireAdmin()
	if l.IsForAdmins && errNotAdmin != nil {
		return errNotAdmin
	}

	// l.Plan is the lowest plan that can configure the limit. On lower plans, it's either fixed or can't be set at all.
	if !w.Plan.Includes(l.Plan) {
		planLimits := w.Plan.Limits()
		if fixed := *model.LimitIn(&planLimits, l); fixed != nil {
			return deniedByPlan(l.Name, "%s is fixed at %s on the %s plan; changing it requires the %s plan or higher",
				words.Field(l.Name), l.Format(fixed), w.Plan, l.Plan)
		}
		if value != nil {
			return deniedByPlan(l.Name, "%s requires the %s plan or higher (current plan: %s)",
				words.Field(l.Name), l.Plan, w.Plan)
		}
	}

	ceiling := model.LimitIn(&w.Limits.Ceilings, l)
	if !model.IsAbove(value, *ceiling) {
		return nil
	}
	if errNotAdmin != nil {
		return model.Errorf(model.CodeDenied, "%s can't exceed %s, the ceiling set by a cluster admin (got %s)",
			words.Field(l.Name), l.Format(*ceiling), l.Format(value))
	}
	*ceiling = value
	return nil
}

// checkGuarantee checks an increase in the GPUs guaranteed to w. oldMilli is the previous guarantee, in thousandths of
// a GPU. The cluster must have enough GPUs to cover all guarantees, and so must the node pools that w can use. GPUs on
// nodes that are down still count.
func (t workspaceRules) checkGuarantee(w *model.Workspace, oldMilli int64) error {
	if w.GuaranteedMilli() <= oldMilli {
		return nil
	}

	requested := *w.Limits.GuaranteedGPUs
	others := GuaranteedGPUs(t) - oldMilli/gpu.MilliPerDevice
	total := countGPUs(t, func(n *model.Node) bool { return !n.NoRuns })
	if others+requested > total {
		return model.InvalidField("guaranteed_gpus",
			"can't guarantee that many GPUs (%d): the cluster has %s, with %d guaranteed to other workspaces. Use %d or fewer, or lower another guarantee first",
			requested, words.Count(int(total), "GPU"), others, max(0, total-others))
	}
	return checkGuaranteeInPools(t, w)
}

// checkCeiling checks that the limit l can have a ceiling. Any value is allowed.
func checkCeiling(l *model.Limit, _ *int64) error {
	if !l.HasCeiling() {
		return model.InvalidField("ceilings."+l.Name, "ceilings don't apply to limits that only cluster admins can set")
	}
	return nil
}

// limitToPlan adjusts the limits that can't be configured on w's plan. Each one is lowered to the plan's fixed value,
// or removed if the plan has none. The caller gets a notice that lists the removed limits.
func (t workspaceRules) limitToPlan(w *model.Workspace) {
	planLimits := w.Plan.Limits()
	var removed []string
	for _, l := range model.Limits {
		if w.Plan.Includes(l.Plan) {
			continue
		}

		own := model.LimitIn(&w.Limits.LimitTable, l)
		fixed := *model.LimitIn(&planLimits, l)
		switch {
		case fixed == nil && *own != nil:
			removed = append(removed, "--"+l.Flag)
			*own = nil
		case fixed != nil && model.IsAbove(*own, fixed):
			*own = fixed
		}
	}

	if len(removed) > 0 {
		flags := strings.Join(removed, " and ")
		t.addNotice(fmt.Sprintf("removed %s (not included in the %s plan)", flags, w.Plan))
	}
}

// setDefaultLimits gives a new workspace the cluster's default plan and limits. Where the cluster has no default
// ceiling, the default limit also becomes the ceiling, so that the workspace's owners can't raise or remove the limit.
func (t workspaceRules) setDefaultLimits(w *model.Workspace) error {
	defaults := t.cluster().Defaults
	w.Plan = cmp.Or(w.Plan, defaults.Plan, model.PlanScale)
	w.Limits = model.WorkspaceLimits{LimitTable: defaults.LimitTable, Ceilings: defaults.Ceilings}
	for _, l := range model.Limits {
		ceiling := model.LimitIn(&w.Limits.Ceilings, l)
		if *ceiling == nil && l.HasCeiling() {
			*ceiling = *model.LimitIn(&defaults.LimitTable, l)
		}
	}

	t.limitToPlan(w)
	return t.changeSpendingLimit(w, nil)
}

// changeSpendingLimit is called after w's spending limit may have changed from oldLimit. A spending limit is a budget
// that never resets.
//
// If w had no limit before, a new count of its spending starts at zero. Each such count is called a generation. If only
// the amount changes, the count continues, and the new amount must cover what is already spent or reserved.
func (t workspaceRules) changeSpendingLimit(w *model.Workspace, oldLimit *int64) error {
	limit := w.Limits.SpendingLimit
	if limit == nil || limit == oldLimit { // an unchanged limit keeps its pointer
		return nil
	}

	if oldLimit == nil {
		w.Generation++
		t.books().StartGeneration(w.ID, w.Generation)
		return nil
	}

	account := t.books().Account(w.ID)
	spent := account.GenerationSpent
	reserved := account.GenerationReserved
	if *limit < spent+reserved {
		return model.InvalidField("limits.spending_limit_micro_usd",
			"%s is less than the %s already spent plus %s reserved for active runs",
			words.ExactMoney(*limit), words.ExactMoney(spent), words.ExactMoney(reserved))
	}
	return nil
}

// nominalLimit returns a workspace's nominal limit after c changes its spending limit, or nil if it has none. When a
// client asks for a spending limit that is too high to enforce (above model.MaxMoney), the workspace gets a nominal
// limit instead. That never blocks anything, and is stored only so that clients can read it back.
func (t workspaceRules) nominalLimit(old *model.Workspace, c *UpdateWorkspace) *model.NominalLimit {
	if c.NominalLimit <= 0 || c.Limits.SpendingLimit.Value != nil {
		return nil
	}

	// SpentBefore is the spending that doesn't count toward the limit. That is everything so far, unless the workspace
	// already had a nominal or real spending limit, in which case the existing count continues.
	account := t.books().Account(old.ID)
	limit := &model.NominalLimit{MilliUSD: c.NominalLimit, SpentBefore: account.Spent}
	if old.NominalLimit != nil {
		limit.SpentBefore = old.NominalLimit.SpentBefore
	} else if old.Limits.SpendingLimit != nil {
		limit.SpentBefore -= account.GenerationSpent
	}
	return limit
}

// deniedByPlan returns the error for a field that the workspace's plan doesn't allow.
func deniedByPlan(field, format string, args ...any) error {
	err := model.Errorf(model.CodeDenied, format, args...)
	err.Fields = map[string]string{field: err.Message}
	return err
}
