package state

import (
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/fit"
	"berth/state/memdb"
)

// Admission decides whether limits, budgets and kill switches allow a run to start. It is checked when a user requests
// the start, and again when the run is placed on a node. A "gang" is a job whose runs, called "ranks", must all start
// together.

// admissionRequest asks whether a user's run may start in a workspace.
type admissionRequest struct {
	workspace *model.Workspace
	user      string
	at        time.Time
	// quote is the run's price. It is zero until a node has been chosen.
	quote billing.Quote
	// minGrantMS is the least run time that the budgets must be able to pay for, in milliseconds.
	minGrantMS int64
	// needs is what the run would count toward the limits on concurrent runs and GPUs.
	needs RunTotals
	// gangSize is how many runs with these needs start together, or 0 if the run isn't part of a gang.
	gangSize int
	// counted is true if the run has already been counted toward the monthly run limit.
	counted bool
	// countsWaiting makes queued interactive runs count as active, so that users can't queue more than they may run.
	countsWaiting bool
	// leaving lists active runs that will end before this one starts. It must not contain duplicates.
	leaving []*model.Run
	// exempt is true if the run starts in its own reservation, where limits on concurrent runs and GPUs don't apply.
	exempt bool
}

// newAdmissionRequest returns the request to start a pending run on the suggested node and devices. s is nil if none
// have been chosen yet.
func newAdmissionRequest(in memdb.Reader, run *model.Run, s *Suggestion, at time.Time) admissionRequest {
	quote := quoteFor(in, &run.Resources, s)
	quote.Job = run.BudgetID()
	quote.Run = run

	var allocations []model.DeviceAllocation
	if s != nil {
		allocations = s.Devices
	}

	inst := instances.Get(in, "id", run.Instance)
	return admissionRequest{
		workspace:  workspaces.Get(in, "id", run.Workspace),
		user:       run.User,
		at:         at,
		quote:      quote,
		minGrantMS: billing.NewMeter(run, inst, quote).MinGrantMS(),
		needs:      runTotalsOf(&run.Resources),
		gangSize:   run.Size,
		counted:    run.CountedForMonth,
		exempt:     isExemptFromLimits(in, run, allocations, at),
	}
}

// checkAdmission checks the rules in docs/internals/rules/admission.md, in the order given there, and returns the first
// denial.
func checkAdmission(in memdb.Reader, books *billing.Books, q admissionRequest) *model.Error {
	if denial := checkBlocked(in, q.workspace, q.user); denial != nil {
		return denial
	}
	if denial := checkSizeLimits(in, q); denial != nil {
		// The run exceeds a limit all by itself, but it may be able to start in an upcoming reservation.
		return withLaterReservation(in, denial, q.quote.Run, q.at)
	}
	if denial := books.CheckBudgets(q.workspace.ID, q.user, q.quote, q.minGrantMS); denial != nil {
		return denial
	}
	if denial := checkMonthlyRuns(in, q); denial != nil {
		return denial
	}
	if q.exempt {
		return nil
	}

	// usageIn returns what already counts toward the limits of one scope: a user, a workspace or the whole cluster.
	usageIn := func(scope RunScope) RunTotals {
		held := CountRuns(in, scope, RunsActive).RunTotals
		for _, r := range q.leaving {
			if scope.includes(r) {
				held.Add(&r.Resources, -1)
			}
		}

		// Queued runs count toward a workspace's limits, but not toward the cluster's.
		clusterWide := scope.Workspace == ""
		if q.countsWaiting && !clusterWide {
			held = held.plus(CountRuns(in, scope, RunsWaiting).RunTotals)
		}
		return held
	}
	return checkActiveLimits(in, q.workspace, q.user, q.needs, usageIn)
}

// checkBlocked checks the rules that prevent a user from starting anything at all.
func checkBlocked(in memdb.Reader, w *model.Workspace, user string) *model.Error {
	if denial := checkArchived(w); denial != nil {
		return denial
	}
	if denial := checkKillSwitch(in, w); denial != nil {
		return denial
	}
	if m := members.Get(in, "id", w.ID, user); m != nil && m.Blocked {
		return model.Errorf(model.CodeUserBlocked, "user %s is blocked in workspace %s", user, w.Slug).
			Advise("Ask a workspace owner or admin to run `berth workspace unblock %s`", model.ShellWord(user))
	}
	return nil
}

func checkArchived(w *model.Workspace) *model.Error {
	if !w.IsArchived() {
		return nil
	}
	return model.Errorf(model.CodeWorkspaceArchived, "can't start runs: workspace %s was archived on %s",
		w.Slug, words.Time(w.ArchivedAt))
}

// admit is like checkAdmission, but also notes a denial so that it can be counted in the workspace's usage.
func (t *entryTx) admit(q admissionRequest) *model.Error {
	denial := checkAdmission(t, t.books(), q)
	if denial != nil {
		t.deniedWorkspace = q.workspace.ID
	}
	return denial
}

// CheckAdmission returns why a pending run would be denied the suggested placement right now, or nil if it would be
// admitted. If s is nil, the run's price is unknown, so a budget denies it only if nothing is left.
func (v View) CheckAdmission(run *model.Run, s *Suggestion, now time.Time) *model.Error {
	q := newAdmissionRequest(v.txn, run, s, v.effectiveTime(now))
	return checkAdmission(v.txn, v.Costs(now).Books, q)
}

// IsAdmittedWithout reports whether a run or gang would be admitted with these placements after the active runs in
// leaving have ended.
func (v View) IsAdmittedWithout(ranks []Placement, leaving []*model.Run, now time.Time) bool {
	run := v.Run(ranks[0].Run)
	q := newAdmissionRequest(v.txn, run, &ranks[0].Suggestion, v.effectiveTime(now))
	q.leaving = leaving

	// A gang's budgets must cover the price of all its ranks.
	for i := 1; i < len(ranks); i++ {
		q.quote.OtherRanksRate += quoteFor(v.txn, &run.Resources, &ranks[i].Suggestion).Rate
	}
	return checkAdmission(v.txn, v.booksWithout(leaving, q.at), q) == nil
}

// booksWithout returns the billing books as they would be after the runs in leaving have stopped. A run on an
// unreachable node keeps the money reserved for it.
func (v View) booksWithout(leaving []*model.Run, at time.Time) *billing.Books {
	stoppable := slices.DeleteFunc(slices.Clone(leaving), func(r *model.Run) bool {
		node := v.Node(r.Node)
		return node == nil || !node.Reachable
	})
	return billing.ReadWithout(v, at, stoppable)
}

// findAffordablePlace looks for a node and GPUs, whether in use or not, whose price the budgets can cover for a new
// run. If every candidate is too expensive, it returns one anyway, so that admission rejects the run right away. It
// returns nil if no budget applies, or if no node has the requested GPUs.
func (t runRules) findAffordablePlace(run *model.Run) *Suggestion {
	if !run.HasBudget && !t.books().HasBudget(run.Workspace, run.User) {
		return nil
	}

	needs := &run.Resources
	volume := VolumeOf(t, run)
	rule := NodeRuleOf(t, run.Workspace, needs)
	var tooExpensive *Suggestion
	for node := range memdb.Filter(nodes.Scan(t, "id"), rule.Allows) {
		// Pick the first GPUs on this node that match the request.
		s := &Suggestion{Node: node.ID}
		for d := range devices.Scan(t, "node", node.ID) {
			if len(s.Devices) < needs.GPUCount && !d.Missing && fit.CheckHardware(&d.Info, needs) == 0 {
				s.Devices = append(s.Devices, model.DeviceAllocation{UUID: d.UUID, Milli: needs.MilliPerGPU()})
			}
		}

		if len(s.Devices) < needs.GPUCount {
			continue
		}
		volumeStuckElsewhere := volume != nil && volume.Node != node.ID && !CanMove(t, volume, t.at)
		if volumeStuckElsewhere {
			continue
		}

		q := newAdmissionRequest(t, run, s, t.at)
		if denial := t.books().CheckBudgets(run.Workspace, run.User, q.quote, q.minGrantMS); denial == nil {
			return s
		}
		tooExpensive = s
	}
	return tooExpensive
}

// waitsForCommittedMoney reports whether a denied run would be admitted if it weren't for the money committed to active
// jobs. A commitment is budget set aside for a job's whole max duration. Most jobs finish earlier and release the rest,
// so an interactive run waits for that money instead of being rejected.
func (t runRules) waitsForCommittedMoney(q admissionRequest) bool {
	q.quote.IgnoresCommitments = true
	q.quote.Run = nil
	return checkAdmission(t, t.books(), q) == nil
}
