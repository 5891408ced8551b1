package state

import (
	"cmp"
	"fmt"
	"strings"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// changeLimits changes a workspace's plan (its tier, such as basic or pro), limits and ceilings. A ceiling is the
// highest value that the workspace's owners can set a limit to. docs/internals/rules/admission.md lists the plan and
// role that each limit requires. An unchanged value needs no permission, so a client can send back what it got from a
// GET request.
func (t workspaceRules) changeLimits(w *model.Workspace, plan *model.Plan, limits, ceilings *model.LimitChanges) error {
	changesPlan := plan != nil && *plan != w.Plan
	if changesPlan || *withoutUnchanged(ceilings, &w.Limits.Ceilings) != (model.LimitChanges{}) {
		if err := t.requireAdmin(); err != nil {
			return err
		}
	}

	if changesPlan {
		w.Plan = *plan
		t.limitToPlan(w)
	}

	before, guaranteed := w.Limits.SpendingLimit, w.GuaranteedMilli()
	err := model.ChangeLimits(&w.Limits.LimitTable, withoutUnchanged(limits, &w.Limits.LimitTable),
		"", func(l *model.Limit, n *int64) error { return t.checkLimit(w, l, n) })

	if err != nil {
		return err
	}
	if err := cmp.Or(t.checkGuarantee(w, guaranteed), model.ChangeLimits(&w.Limits.Ceilings, ceilings, "ceilings.", checkCeiling)); err != nil {
		return err
	}
	return t.changeSpendingLimit(w, before)
}

// withoutUnchanged returns the changes that differ from the current limits.
func withoutUnchanged(changes *model.LimitChanges, current *model.LimitValues) *model.LimitChanges {
	rest := *changes
	for _, l := range model.Limits {
		change := model.LimitIn(&rest, l)
		has := *model.LimitIn(current, l)
		if !model.IsAbove(change.Value, has) && !model.IsAbove(has, change.Value) {
			*change = model.Optional[int64]{}
		}
	}
	return &rest
}

// checkLimit checks that the caller can set w's limit l to value, where nil means no limit. If a cluster admin sets a
// limit above its ceiling, checkLimit raises the ceiling to match.
func (t workspaceRules) checkLimit(w *model.Workspace, l *model.Limit, n *int64) error {
	notAdmin := t.requireAdmin()
	ofPlan := w.Plan.Limits()
	ceiling := model.LimitIn(&w.Limits.Ceilings, l)
	switch fixed := *model.LimitIn(&ofPlan, l); {
	case l.IsForAdmins && notAdmin != nil:
		return notAdmin
	case !w.Plan.Includes(l.Plan) && fixed != nil:
		return deniedByPlan(l.Name, "%s is fixed at %s on the %s plan; changing it requires the %s plan or higher",
			words.Field(l.Name), l.Format(fixed), w.Plan, l.Plan)
	case !w.Plan.Includes(l.Plan) && n != nil:
		return deniedByPlan(l.Name, "%s requires the %s plan or higher (current plan: %s)", words.Field(l.Name), l.Plan, w.Plan)
	case !model.IsAbove(n, *ceiling):
	case notAdmin != nil:
		return model.Errorf(model.CodeDenied, "%s can't exceed %s, the ceiling set by a cluster admin (got %s)",
			words.Field(l.Name), l.Format(*ceiling), l.Format(n))
	default:
		*ceiling = n
	}
	return nil
}

// checkGuarantee checks an increase in the GPUs guaranteed to w. oldMilli is the previous guarantee, in thousandths of
// a GPU. The cluster must have enough GPUs to cover all guarantees, and so must the pools that w can use. GPUs on nodes
// that are down still count.
func (t workspaceRules) checkGuarantee(w *model.Workspace, before int64) error {
	if w.GuaranteedMilli() <= before {
		return nil
	}
	others := GuaranteedGPUs(t) - before/gpu.MilliPerDevice
	total := countGPUs(t, func(n *model.Node) bool { return !n.NoRuns })
	if n := *w.Limits.GuaranteedGPUs; others+n > total {
		return model.InvalidField("guaranteed_gpus",
			"can't guarantee that many GPUs (%d): the cluster has %s, with %d guaranteed to other workspaces. Use %d or fewer, or lower another guarantee first",
			n, words.Count(int(total), "GPU"), others, max(0, total-others))
	}
	return checkGuaranteeInPools(t, w)
}

func checkCeiling(l *model.Limit, _ *int64) error {
	if !l.HasCeiling() {
		return model.InvalidField("ceilings."+l.Name, "ceilings don't apply to limits that only cluster admins can set")
	}
	return nil
}

// limitToPlan adjusts the limits that w's plan doesn't let it configure. Each one is lowered to the plan's fixed value,
// or removed if the plan has none. The caller gets a notice that lists the removed limits.
func (t workspaceRules) limitToPlan(w *model.Workspace) {
	ofPlan := w.Plan.Limits()
	var removed []string
	for _, l := range model.Limits {
		own := model.LimitIn(&w.Limits.LimitTable, l)
		fixed := *model.LimitIn(&ofPlan, l)
		if !w.Plan.Includes(l.Plan) && (fixed == nil || model.IsAbove(*own, fixed)) {
			if *own != nil && fixed == nil {
				removed = append(removed, "--"+l.Flag)
			}
			*own = fixed
		}
	}

	if len(removed) > 0 {
		t.result.Notice = fmt.Sprintf("removed %s (not included in the %s plan)", strings.Join(removed, " and "), w.Plan)
	}
}

// setDefaultLimits gives a new workspace the operator's default plan and limits. Each default limit is also its own
// ceiling, so that the owners can't raise or remove it, unless the operator has set a different ceiling.
func (t workspaceRules) setDefaultLimits(w *model.Workspace) error {
	d := t.cluster().Defaults
	w.Plan = cmp.Or(w.Plan, d.Plan, model.PlanScale)
	w.Limits = model.WorkspaceLimits{LimitTable: d.LimitTable, Ceilings: d.Ceilings}
	for _, l := range model.Limits {
		if ceiling := model.LimitIn(&w.Limits.Ceilings, l); *ceiling == nil && l.HasCeiling() {
			*ceiling = *model.LimitIn(&d.LimitTable, l)
		}
	}

	t.limitToPlan(w)
	return t.changeSpendingLimit(w, nil)
}

// changeSpendingLimit applies a change of w's spending limit from its previous value, before. If there was no limit
// before, a new generation starts, which counts spending from zero. If only the amount changes, the count continues,
// and the new amount must cover what is already spent or reserved.
func (t workspaceRules) changeSpendingLimit(w *model.Workspace, before *int64) error {
	limit := w.Limits.SpendingLimit
	if limit == nil || limit == before {
		return nil
	}

	if before == nil {
		w.Generation++
		t.books().StartGeneration(w.ID, w.Generation)
		return nil
	}
	if a := t.books().Account(w.ID); *limit < a.GenerationSpent+a.GenerationReserved {
		return model.InvalidField("limits.spending_limit_micro_usd", "%s is less than the %s already spent plus %s reserved for active runs",
			words.ExactMoney(*limit), words.ExactMoney(a.GenerationSpent), words.ExactMoney(a.GenerationReserved))
	}
	return nil
}

// nominalLimit returns a workspace's nominal limit after c changes its spending limit, or nil if it has none. A nominal
// limit is an amount above model.MaxMoney. It never blocks anything, and is stored only so that clients can read it
// back.
func (t workspaceRules) nominalLimit(old *model.Workspace, c *UpdateWorkspace) *model.NominalLimit {
	if c.NominalLimit <= 0 || c.Limits.SpendingLimit.Value != nil {
		return nil
	}
	a := t.books().Account(old.ID)
	limit := &model.NominalLimit{MilliUSD: c.NominalLimit, SpentBefore: a.Spent}
	if old.NominalLimit != nil {
		limit.SpentBefore = old.NominalLimit.SpentBefore
	} else if old.Limits.SpendingLimit != nil {
		limit.SpentBefore -= a.GenerationSpent
	}
	return limit
}

// deniedByPlan returns the error for a field that the workspace's plan doesn't allow.
func deniedByPlan(field, format string, args ...any) error {
	err := model.Errorf(model.CodeDenied, format, args...)
	err.Fields = map[string]string{field: err.Message}
	return err
}
