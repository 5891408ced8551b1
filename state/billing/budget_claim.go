package billing

import (
	"berth/model"
)

// Claim describes who is requesting money for an external run, which is work that runs outside the cluster. Such runs
// report their own costs, and berth can't verify them. To limit the damage that a false report can do, external runs
// can use only half of what's left of a shared budget. The limit doesn't apply if the caller is an owner or admin who
// controls that budget.
//
// Where the limit applies, budget.left returns only what remains of that half.
type Claim struct {
	Workspace, User string // who pays for the run

	// HalfOfWorkspace limits the run to half of what's left of the workspace's budgets. It's set if the caller is
	// neither an owner nor an admin of the workspace.
	HalfOfWorkspace bool

	// HalfOfCluster does the same for the cluster's budgets. It's set if the caller isn't a cluster admin.
	HalfOfCluster bool
}

// SetClaim applies c's limits to all later budget checks in this log entry.
func (b *Books) SetClaim(c Claim) { b.claim = c }

// isHalved reports whether the current claim (see SetClaim) is limited to half of what's left of the budget. A user's
// own budget isn't shared, so it's never halved.
func (l *budget) isHalved(b *Books) bool {
	switch l.level {
	case UserLevel:
		return false
	case ClusterLevel:
		return b.claim.HalfOfCluster
	default:
		return b.claim.HalfOfWorkspace
	}
}

// usedByExternalRuns returns how much of the budget external runs have already spent or reserved. Whose runs count
// depends on the kind of budget.
func (l *budget) usedByExternalRuns(b *Books, day model.Day) int64 {
	switch {
	case l.period == forever: // a workspace's spending limit, which never resets: everyone's runs in the workspace
		return b.openAccount(l.workspace).GenerationExternal
	case l.level == ClusterLevel: // everyone's runs in the cluster
		return b.sumTotals(totalsKey{level: ClusterLevel, day: day}, l.period).External
	default: // only the runs of the user in the current claim
		return b.sumTotals(totalsKey{UserLevel, b.claim.Workspace, b.claim.User, day}, l.period).External
	}
}

// stepMarginDivisor sets the safety margin in leftForStep to 5% of the budget.
const stepMarginDivisor = 20

// leftForStep returns the highest estimated cost that a new step (a paid call by an external run) can have. A step's
// actual cost can exceed its estimate, and must still fit in the claim's half of the budget. To leave a margin for
// that, a claim that's limited to half can't start a step once it has less than 5% of the budget's limit left.
func (l *budget) leftForStep(b *Books, day model.Day) int64 {
	left := l.left(b, day)
	if l.isHalved(b) && left < l.limit/stepMarginDivisor {
		return 0
	}
	return left
}

// MaxCost returns the highest actual cost that the current claim can report for the unfinished step s. The result is
// at least what the step reserved.
func (b *Books) MaxCost(s *Step) int64 {
	maxCost := model.MaxStepCost
	scope := b.budgetScope(b.claim.Workspace, b.claim.User)
	for i := range scope.budgets {
		l := &scope.budgets[i]
		if l.isHalved(b) {
			left := max(0, l.left(b, s.Day))
			maxCost = min(maxCost, s.Reserved+left)
		}
	}
	return maxCost
}

// explainHalf returns a note for a denial if the claim is limited to half of the budget's remainder, or else "".
func (l *budget) explainHalf(b *Books) string {
	if !l.isHalved(b) {
		return ""
	}

	whose := "External runs"
	if l.level == WorkspaceLevel && l.period != forever {
		whose = "External runs by " + b.claim.User
	}
	return whose + " can use at most half of the available budget"
}
