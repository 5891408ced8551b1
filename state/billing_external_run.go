package state

import (
	"cmp"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
)

// An external run is work that a client runs outside the cluster, with no node, devices or agent. It counts toward the
// limits on the number of runs, and ends at Run.ExpiresAt unless the client renews it. The run itself is free. Only its
// steps, such as LLM calls, cost money.

// StartExternal requests an external run. If it's admitted, it's running immediately. If it's denied, it stays visible
// for a day as a failed run, with the denial's code as the reason.
type StartExternal struct {
	Run       string `cbor:"1,keyasint"` // ID for the new run
	Workspace string `cbor:"2,keyasint"`
	User      string `cbor:"3,keyasint,omitempty"` // defaults to the caller
}

func (c *StartExternal) apply(t *entryTx) error {
	w, err := t.requireMember(c.Workspace)
	if err != nil {
		return err
	}

	if c.User != "" {
		if err := model.ValidateUser(c.User); err != nil {
			return err
		}
	}

	if err := t.runs.checkNewID(c.Run); err != nil {
		return err
	}

	// Only admins can start a run on behalf of another user.
	if c.User != "" && c.User != t.env.Principal {
		if _, err := t.requireWorkspaceAdmin(c.Workspace); err != nil {
			return err
		}
		if err := t.checkUserNameIn(w, c.User); err != nil {
			return err
		}
		if err := checkNotRetired(t, c.User); err != nil && t.env.ChecksNames {
			return err
		}
	}

	run := &model.Run{
		ID:        c.Run,
		Workspace: w.ID,
		User:      cmp.Or(c.User, t.env.Principal),
		Kind:      model.KindExternal,
		Attempt:   1,
		Phase:     model.PhasePending,
		Desired:   model.RunDesiredRunning,
		Since:     t.at,
		ExpiresAt: t.at.Add(model.ExternalLease),
	}
	run.IsUserUnverified = run.User != t.env.Principal && !t.env.isClusterAdmin()
	run.Times.SetPhaseTime(model.PhasePending, t.at)
	t.result.Object = run.ID
	t.result.Run = run.ID

	t.claimBooks(run) // limits how much of each shared budget admit lets the run use (see claimOf)
	denial := t.admit(admissionRequest{
		workspace:     w,
		user:          run.User,
		at:            t.at,
		needs:         runTotalsOf(&run.Resources),
		countsWaiting: true,
	})
	if denial == nil {
		denial = t.checkExternalRuns(run, w)
	}
	if denial != nil {
		t.countDenial(w.ID, denial.Code)
		t.skipOutcome = true // don't remember this result, so that a retry of the request is decided again
		t.runs.setPhase(run, model.PhaseFailed, string(denial.Code), denial.Message)
		return nil
	}

	t.countMonthlyRun(run)
	t.countExternalRun(run)
	billing.Meters.Put(t, billing.NewMeter(run, nil, billing.Quote{}))
	t.runs.setPhase(run, model.PhaseRunning, "running", "running outside the cluster")
	return nil
}

// RenewExternal keeps an external run alive for another model.ExternalLease.
type RenewExternal struct {
	Run string `cbor:"1,keyasint"`
}

func (c *RenewExternal) apply(t *entryTx) error {
	run, err := t.requireExternalRun(c.Run)
	if err != nil {
		return err
	}

	t.result.Object = run.ID
	t.result.Run = run.ID

	w := t.workspace(run.Workspace)
	if denial := checkKillSwitch(t, w); denial != nil {
		return denial
	}
	if denial := checkArchived(w); denial != nil {
		return denial
	}

	renewed := *run
	renewed.ExpiresAt = t.at.Add(model.ExternalLease)
	t.runs.put(&renewed)
	return nil
}

// EndExternal reports that an external run has finished.
type EndExternal struct {
	Run   string      `cbor:"1,keyasint"`
	Phase model.Phase `cbor:"2,keyasint"` // succeeded or failed
}

func (c *EndExternal) apply(t *entryTx) error {
	run, err := t.requireExternalRun(c.Run)
	if err != nil {
		return err
	}
	if c.Phase != model.PhaseSucceeded && c.Phase != model.PhaseFailed {
		return model.InvalidField("phase", "must be succeeded or failed (got %.40q)", c.Phase)
	}

	t.result.Object = run.ID
	t.result.Run = run.ID
	t.runs.end(run, c.Phase, string(c.Phase), "reported by "+t.env.Principal)
	return nil
}

// requireExternalRun is like findExternalRun, but also rejects a run that has finished.
func (t *entryTx) requireExternalRun(id string) (*model.Run, error) {
	run, err := t.findExternalRun(id)
	if err != nil {
		return nil, err
	}
	if run.Phase.IsTerminal() {
		return nil, alreadyFinishedError(run)
	}
	return run, nil
}

// findExternalRun returns an external run that the caller can change. For a run in another workspace, it returns the
// same error as for an unknown run.
func (t *entryTx) findExternalRun(id string) (*model.Run, error) {
	// Unlike requireMember, roleOf accepts a deleted workspace, whose runs must still be able to finish.
	run := runs.Get(t, "id", id)
	if run == nil || run.Kind != model.KindExternal || roleOf(t, t.env.Caller, run.Workspace) == "" {
		return nil, model.Errorf(model.CodeNotFound, "external run %.40q not found", id)
	}
	if err := checkOwner(t, t.env.Caller, run); err != nil {
		return nil, err
	}
	return run, nil
}

func alreadyFinishedError(run *model.Run) error {
	return model.Errorf(model.CodeConflict,
		"external run %s already finished (%s: %s)", run.ID, run.Phase, words.Reason(run.Reason))
}

// claimOf returns the restrictions on how much of the workspace's and the cluster's limits the caller's external runs
// can claim.
//
// berth can't verify that an external run exists, so external runs may take only half of the capacity that other runs
// aren't using. For example, if the limit is 10 runs and 4 other runs are active, there can be 3 external runs.
//   - Under a workspace's limits, this applies to each member separately. Its owners and admins are exempt.
//   - Under the cluster's limits, it applies to all external runs together.
//
// Cluster admins are exempt from both. billing.Claim applies the same rule to money.
func (t *entryTx) claimOf(run *model.Run) billing.Claim {
	role := roleOf(t, t.env.Caller, run.Workspace)
	return billing.Claim{
		Workspace:       run.Workspace,
		User:            run.User,
		HalfOfWorkspace: !role.IsManager(),
		HalfOfCluster:   role != model.RoleClusterAdmin,
	}
}

// checkExternalRuns rejects another external run if the caller would then hold more than the half that claimOf allows.
func (t *entryTx) checkExternalRuns(run *model.Run, w *model.Workspace) *model.Error {
	claim := t.claimOf(run)
	month := model.Month(t.at)

	// Each check compares the number of external runs with the number of free slots under a limit. When the two are
	// equal, the external runs hold exactly half of the slots that other runs aren't using.
	if limit := w.Limits.MaxConcurrentRuns; claim.HalfOfWorkspace && limit != nil {
		own := CountRuns(t, RunScope{w.ID, run.User}, RunsActive).External
		left := *limit - runCountOf(t, w.ID, RunsActive) - runCountOf(t, w.ID, RunsWaiting)
		if own >= left {
			return halfError(model.CodeConcurrency, "user "+run.User, own, left,
				"Wait for one of your external runs to finish")
		}
	}

	if limit := monthlyLimit(w); claim.HalfOfWorkspace && limit != nil {
		own := monthlyRuns(t, w.ID, run.User, month)
		left := *limit - monthlyRuns(t, w.ID, "", month)
		if own >= left {
			return halfError(model.CodeMonthlyRuns, "user "+run.User, own, left, "Wait until next month")
		}
	}

	if limit := t.cluster().Limits.MaxConcurrentRuns; claim.HalfOfCluster && limit != nil {
		all := CountRuns(t, RunScope{}, RunsActive)
		left := *limit - all.Runs
		if all.External >= left {
			return halfError(model.CodeConcurrency, "the cluster", all.External, left,
				"Wait for an external run to finish")
		}
	}
	return nil
}

// halfError returns the error for exceeding the half that claimOf allows. held is the number of external runs that
// holder already has, and left is the number of free slots.
func halfError(code model.Code, holder string, held, left int64, remedy string) *model.Error {
	return model.Errorf(code, "external run limit reached: %s already has %d, with only %s left",
		holder, held, words.Count(left, "run slot")).
		Advise("External runs can use at most half of the available slots. %s, or ask an admin to start this one",
			remedy)
}

// countExternalRun adds an ordinary member's external run to their monthly count.
func (t *entryTx) countExternalRun(run *model.Run) {
	if t.claimOf(run).HalfOfWorkspace {
		months.Put(t, &month{
			Workspace: run.Workspace,
			User:      run.User,
			Month:     run.Month,
			Runs:      monthlyRuns(t, run.Workspace, run.User, run.Month) + 1,
		})
	}
}
