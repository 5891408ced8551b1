package policy

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/model"
	"berth/state"
)

// This file serves Pikarc's runs, which berth calls external runs: apps that run outside berth, without a container.
// An app asks for permission to start and reports when it's done, so that it's subject to the workspace's budgets and
// its kill switch, the emergency stop for all runs. In case the app never reports back, each run has a lease: an
// expiration time that requests about the run extend.

// renewAfter is how old a run's lease must be before a request renews it. Renewing on every request would be too
// expensive, because some callers send one every second, and each renewal is an entry in the Raft log.
const renewAfter = time.Hour

// commitTimeout is how long a handler waits for a state change that must complete even if the client hangs up.
const commitTimeout = time.Minute

// codeRunEnded is the reason for denying a step, such as an LLM call, in a run that has already ended.
const codeRunEnded model.Code = "RUN_ALREADY_ENDED"

type startPolicyInput struct {
	api.WorkspaceChoice
	Body struct {
		User     string        `json:"user_id,omitempty" doc:"user to attribute the run to (default: the key's user)"`
		Metadata ignoredObject `json:"metadata,omitempty" doc:"accepted but not stored"`
	}
}

// ignoredObject is a request field that accepts an object or null, but isn't stored.
type ignoredObject struct{}

// Schema implements huma.SchemaProvider.
func (ignoredObject) Schema(huma.Registry) *huma.Schema {
	return &huma.Schema{Type: huma.TypeObject, Nullable: true, AdditionalProperties: true}
}

// UnmarshalJSON discards the value. The schema has already rejected other types.
func (ignoredObject) UnmarshalJSON([]byte) error { return nil }

// runAnswer is the response to startRun.
type runAnswer struct {
	Body struct {
		ID       string   `json:"id"`
		Status   string   `json:"status" enum:"RUNNING,BLOCKED,COMPLETED,FAILED"`
		Decision Decision `json:"decision"`
	}
}

// Decision says whether a run or a step may start or continue.
type Decision struct {
	Outcome string      `json:"outcome" enum:"ALLOW,DENY"`
	Reason  *model.Code `json:"reason" doc:"first rule that denied the request, e.g. KILL_SWITCH_ACTIVE"`
}

type runDetails struct {
	ID        string     `json:"id"`
	User      string     `json:"user_id"`
	Status    string     `json:"status" enum:"RUNNING,BLOCKED,COMPLETED,FAILED"`
	Decision  Decision   `json:"decision"`
	CreatedAt time.Time  `json:"created_at"`
	EndedAt   *time.Time `json:"ended_at"`
	Cost      usd        `json:"total_usd"`
	Tokens    int64      `json:"total_tokens"`
}

// RunTarget identifies the run in a request's path.
type RunTarget struct {
	ID string `path:"id"`
}

// Find returns an external run. Runs with a container aren't part of this API, so they're reported as not found.
func (t RunTarget) Find(v *api.View) (*model.Run, error) {
	run, err := v.FindRun(t.ID)
	if err != nil {
		return nil, err
	}
	if run.Kind != model.KindExternal {
		return nil, model.Errorf(model.CodeNotFound,
			"run %s wasn't created through this API (it belongs to an instance or job)", t.ID)
	}
	return run, nil
}

type endPolicyInput struct {
	RunTarget
	Body struct {
		Status string `json:"status" required:"true" enum:"COMPLETED,FAILED,BLOCKED" doc:"BLOCKED means that a step was denied, and is recorded as FAILED"`
	}
}

// endAnswer is the response to endRun.
type endAnswer struct {
	Body struct {
		ID      string     `json:"id"`
		Status  string     `json:"status" enum:"BLOCKED,COMPLETED,FAILED"`
		EndedAt *time.Time `json:"ended_at"`
	}
}

type listRunsInput struct {
	api.WorkspaceChoice
	Status string `query:"status" enum:"RUNNING,BLOCKED,COMPLETED,FAILED"`
	User   string `query:"user_id"`
	Limit  int    `query:"limit" minimum:"1" maximum:"500" default:"50"`
	Offset int    `query:"offset" minimum:"0"`
}

type runList struct {
	Total int `header:"X-Total-Count" doc:"total number of runs across all pages"`
	Body  []runDetails
}

// startRun asks for permission to start a run. A denial is a successful response with the status BLOCKED.
func startRun(ctx context.Context, v *api.View, w *model.Workspace, in *startPolicyInput) (*runAnswer, error) {
	res, err := proposeDetached(ctx, v, &state.StartExternal{Workspace: w.ID, User: in.Body.User})
	if err != nil {
		return nil, err
	}

	// A client that has hung up never learns the run's ID, so nobody would end the run. With an Idempotency-Key, the
	// client can still get the ID by retrying.
	if ctx.Err() != nil && api.RequestOf(ctx).IdempotencyKey == nil {
		if err := finishRun(ctx, v, res.Run, model.PhaseFailed); err != nil {
			return nil, err
		}
	}

	run, err := v.FindRun(res.Run)
	if err != nil {
		return nil, err
	}

	out := &runAnswer{}
	out.Body.ID = run.ID
	out.Body.Status, out.Body.Decision = statusOf(v, run)
	return out, nil
}

func listRuns(_ context.Context, v *api.View, in *listRunsInput) (*runList, error) {
	workspaces, err := in.FindAll(v)
	if err != nil {
		return nil, err
	}

	var found []*model.Run
	for _, w := range workspaces {
		for run := range v.ExternalRuns(w.ID) {
			status, _ := statusOf(v, run)
			statusMatches := in.Status == "" || status == in.Status
			userMatches := in.User == "" || run.User == in.User
			if statusMatches && userMatches {
				found = append(found, run)
			}
		}
	}

	// IDs sort by creation time, so this puts the newest run first.
	slices.SortFunc(found, func(a, b *model.Run) int { return cmp.Compare(b.ID, a.ID) })

	start := min(in.Offset, len(found))
	end := min(start+in.Limit, len(found))
	out := &runList{Total: len(found), Body: []runDetails{}}
	for _, run := range found[start:end] {
		out.Body = append(out.Body, detailsOf(v, run))
	}
	return out, nil
}

func getRun(ctx context.Context, v *api.View, run *model.Run, _ *RunTarget) (*api.Response[runDetails], error) {
	if err := renewLease(ctx, v, run); err != nil {
		return nil, err
	}

	// Read the run again, because renewLease may have refreshed the view.
	if updated := v.Run(run.ID); updated != nil {
		run = updated
	}
	return &api.Response[runDetails]{Body: detailsOf(v, run)}, nil
}

// endRun marks a run as finished. It must accept everything that Pikarc's SDK sends: the SDK ignores the response and
// never retries, so after a rejection the run would count toward the concurrency limit until its lease expires.
func endRun(ctx context.Context, v *api.View, run *model.Run, in *endPolicyInput) (*endAnswer, error) {
	phase := model.PhaseFailed
	if in.Body.Status == "COMPLETED" {
		phase = model.PhaseSucceeded
	}
	if err := finishRun(ctx, v, run.ID, phase); err != nil {
		return nil, err
	}

	// Read the run again to get its final state.
	if updated := v.Run(run.ID); updated != nil {
		run = updated
	}

	out := &endAnswer{}
	out.Body.ID = run.ID
	out.Body.EndedAt = api.NilIfZero(run.Times.Ended)
	out.Body.Status, _ = statusOf(v, run)
	return out, nil
}

// finishRun ends a run. It also succeeds if the run has already ended, for example because its lease has expired.
func finishRun(ctx context.Context, v *api.View, id string, phase model.Phase) error {
	_, err := proposeDetached(ctx, v, &state.EndExternal{Run: id, Phase: phase})
	if model.CodeOf(err) == model.CodeConflict {
		return nil
	}
	return err
}

// proposeDetached proposes a command and waits for its result, even if the client hangs up. The SDK hangs up whenever
// the app cancels a task.
func proposeDetached(ctx context.Context, v *api.View, cmd state.Command) (state.Result, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), commitTimeout)
	defer cancel()

	return v.Propose(ctx, cmd)
}

// renewLease renews a running run's lease, if the caller is allowed to and the lease is older than renewAfter.
func renewLease(ctx context.Context, v *api.View, run *model.Run) error {
	canRenew := run.Phase == model.PhaseRunning && v.CheckOwner(run) == nil
	if !canRenew {
		return nil
	}

	remaining := run.ExpiresAt.Sub(v.Now())
	if remaining >= model.ExternalLease-renewAfter {
		return nil
	}

	// Bypass v.Propose, which would use the request's Idempotency-Key. That key is for the request's main command,
	// such as starting a step.
	_, err := v.Service.Cluster.Propose(ctx, &state.RenewExternal{Run: run.ID}, v.NewRequestCaller())
	v.Refresh()

	// The renewal is refused if the run has just ended or a kill switch is on. That doesn't fail the request,
	// because the response will show the reason.
	if model.CodeOf(err) == model.CodeUnavailable {
		return err
	}
	return nil
}

func detailsOf(v *api.View, run *model.Run) runDetails {
	d := runDetails{ID: run.ID, User: run.User, CreatedAt: run.Times.Created, EndedAt: api.NilIfZero(run.Times.Ended)}
	d.Cost = usd(v.WithMeter(run, v.Now()).Cost)
	d.Status, d.Decision = statusOf(v, run)
	for e := range v.Costs(v.At()).RunLedger(run.ID) {
		d.Tokens += e.PromptTokens + e.CompletionTokens
	}
	return d
}

// statusOf returns a run's status and decision in Pikarc's terms.
func statusOf(v *api.View, run *model.Run) (string, Decision) {
	if code := denialOf(v, run); code != "" {
		return "BLOCKED", Decision{Outcome: "DENY", Reason: &code}
	}

	switch {
	case run.Phase == model.PhaseSucceeded:
		return "COMPLETED", Decision{Outcome: "ALLOW"}
	case run.Phase.IsTerminal():
		return "FAILED", Decision{Outcome: "ALLOW"}
	}
	return "RUNNING", Decision{Outcome: "ALLOW"}
}

// denialOf returns the reason why a run can't start or continue. It returns an empty code if the run is allowed to
// continue, or if it was allowed to start and has since ended.
func denialOf(v *api.View, run *model.Run) model.Code {
	w := v.Workspace(run.Workspace)
	switch {
	case !run.Phase.IsTerminal() && w.IsArchived():
		return model.CodeWorkspaceArchived
	case !run.Phase.IsTerminal() && (w.KillSwitch || v.Cluster().KillSwitch):
		return model.CodeKillSwitch
	case run.Phase == model.PhaseFailed && run.Times.Running.IsZero():
		// A denied start is stored as a run that failed without ever running.
		return model.Code(run.Reason)
	}
	return ""
}
