package state

import (
	"cmp"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/fit"
	"berth/state/memdb"
)

// Admission decides whether the limits, budgets and kill switches let a run start (checkAdmission). It is checked when a
// user asks for the start, and again at the placement.

// admissionRequest asks whether a user's run may start in a workspace.
type admissionRequest struct {
	workspace *model.Workspace
	user      string
	at        time.Time
	quote     billing.Quote // price of the run; zero while the run has no node
	// The budgets must pay for at least minGrantMS milliseconds of the run.
	minGrantMS    int64
	needs         RunTotals
	gangSize      int          // number of runs with these needs that start together; 0: the run starts alone
	counted       bool         // the run is in the monthly count of runs already
	countsWaiting bool         // waiting interactive runs count as active, so that users can't queue more runs than may run
	leaving       []*model.Run // active runs that end before the run starts, each once
	exempt        bool         // the run starts in its own reservation, so the limits on runs and GPUs at a time don't apply
}

// newAdmissionRequest returns the request for a waiting run at a suggested place.
func newAdmissionRequest(in memdb.Reader, run *model.Run, s *Suggestion, at time.Time) admissionRequest {
	q := quoteFor(in, &run.Resources, s)
	q.Job = run.BudgetID()
	q.Run = run
	inst := instances.Get(in, "id", run.Instance)
	place := cmp.Or(s, &Suggestion{})
	return admissionRequest{
		workspace:  workspaces.Get(in, "id", run.Workspace),
		user:       run.User,
		at:         at,
		quote:      q,
		minGrantMS: billing.NewMeter(run, inst, q).MinGrantMS(),
		needs:      runTotalsOf(&run.Resources),
		gangSize:   run.Size,
		counted:    run.CountedForMonth,
		exempt:     isExemptFromLimits(in, run, place.Devices, at),
	}
}

// checkAdmission checks the rules of docs/internals/rules/admission.md in the order given there, and
// returns the first that fails.
func checkAdmission(in memdb.Reader, books *billing.Books, q admissionRequest) *model.Error {
	if denial := checkBlocked(in, q.workspace, q.user); denial != nil {
		return denial
	}
	if denial := checkSizeLimits(in, q); denial != nil {
		return withLaterReservation(in, denial, q.quote.Run, q.at)
	}
	if denial := books.CheckBudgets(q.workspace.ID, q.user, q.quote, q.minGrantMS); denial != nil {
		return denial
	}
	if denial := checkMonthlyRuns(in, q); denial != nil || q.exempt {
		return denial
	}

	return checkActiveLimits(in, q.workspace, q.user, q.needs, func(s RunScope) RunTotals {
		held := CountRuns(in, s, RunsActive).RunTotals
		for _, r := range q.leaving {
			if s.includes(r) {
				held.Add(&r.Resources, -1)
			}
		}

		// Waiting runs count only for the limits within a workspace, not for the limits of the cluster.
		if q.countsWaiting && s.Workspace != "" {
			held = held.plus(CountRuns(in, s, RunsWaiting).RunTotals)
		}
		return held
	})
}

// checkBlocked checks the rules that block every start of a user.
func checkBlocked(in memdb.Reader, w *model.Workspace, user string) *model.Error {
	if denial := cmp.Or(checkArchived(w), checkKillSwitch(in, w)); denial != nil {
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
	return model.Errorf(model.CodeWorkspaceArchived, "can't start runs: workspace %s was archived on %s", w.Slug, words.Time(w.ArchivedAt))
}

// admit checks the admission rules for this entry. A denial counts in the workspace's usage.
func (t *entryTx) admit(q admissionRequest) *model.Error {
	denial := checkAdmission(t, t.books(), q)
	if denial != nil {
		t.deniedWorkspace = q.workspace.ID
	}
	return denial
}

// CheckAdmission returns why the next entry would refuse to place a pending run at a suggested
// place; nil: no rule prevents the start. While the run has no place (s is nil), its price is
// unknown: a budget then denies the start only if it has all been spent.
func (v View) CheckAdmission(run *model.Run, s *Suggestion, now time.Time) *model.Error {
	return checkAdmission(v.txn, v.Costs(now).Books, newAdmissionRequest(v.txn, run, s, v.effectiveTime(now)))
}

// IsAdmittedWithout reports whether a run or gang would be admitted to its places once some active runs have ended.
func (v View) IsAdmittedWithout(ranks []Placement, leaving []*model.Run, now time.Time) bool {
	run := v.Run(ranks[0].Run)
	q := newAdmissionRequest(v.txn, run, &ranks[0].Suggestion, v.effectiveTime(now))
	q.leaving = leaving
	for i := 1; i < len(ranks); i++ {
		q.quote.OtherRanksRate += quoteFor(v.txn, &run.Resources, &ranks[i].Suggestion).Rate
	}
	return checkAdmission(v.txn, v.booksWithout(leaving, q.at), q) == nil
}

// booksWithout returns the books after some runs have stopped. A run on an unreachable node keeps its money.
func (v View) booksWithout(leaving []*model.Run, at time.Time) *billing.Books {
	return billing.ReadWithout(v, at, slices.DeleteFunc(slices.Clone(leaving), func(r *model.Run) bool {
		node := v.Node(r.Node)
		return node == nil || !node.Reachable
	}))
}

// findAffordablePlace returns a place (a node and GPUs, whether in use or not) whose price the budgets pay for a new
// run. If all places are too expensive, the result is one of these places, so that admission refuses the run at once.
// The result is nil if no budget applies, or if no node has the requested GPUs.
func (t runRules) findAffordablePlace(run *model.Run) (place *Suggestion) {
	if !run.HasBudget && !t.books().HasBudget(run.Workspace, run.User) {
		return nil
	}

	r := &run.Resources
	volume := VolumeOf(t, run)
	for node := range memdb.Filter(nodes.Scan(t, "id"), NodeRuleOf(t, run.Workspace, r).Allows) {
		s := &Suggestion{Node: node.ID}
		for d := range devices.Scan(t, "node", node.ID) {
			if len(s.Devices) < r.GPUCount && !d.Missing && fit.CheckHardware(&d.Info, r) == 0 {
				s.Devices = append(s.Devices, model.DeviceAllocation{UUID: d.UUID, Milli: r.MilliPerGPU()})
			}
		}

		if len(s.Devices) < r.GPUCount || volume != nil && volume.Node != node.ID && !MayMove(t, volume, t.at) {
			continue
		}

		place = s
		q := newAdmissionRequest(t, run, s, t.at)
		if t.books().CheckBudgets(run.Workspace, run.User, q.quote, q.minGrantMS) == nil {
			return s
		}
	}
	return place
}

// waitsForCommittedMoney reports whether a new run is denied only because the budgets keep money for active jobs. The
// kept money pays for each job until its max duration. Most jobs end earlier and free the rest, so an interactive run
// waits instead of being refused.
func (t runRules) waitsForCommittedMoney(q admissionRequest) bool {
	q.quote.IgnoresCommitments = true
	q.quote.Run = nil
	return checkAdmission(t, t.books(), q) == nil
}
