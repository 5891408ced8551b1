package native

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"berth/api"
	"berth/api/images"
	"berth/model"
	"berth/model/sealedenv"
	"berth/state"
)

// A dry run asks the scheduler where a run would be placed right now, at what price, and whether a limit would deny it.
// The run only exists in memory, and nothing is written to the Raft log.

// planPlacement returns where count copies of a run in workspace w would be placed right now.
func planPlacement(v *api.View, run *model.Run, w *model.Workspace, count int) model.Placement {
	run.FollowWorkspace(w)
	answers := v.DryRun(v.WithTime(v.Now()), run, count)
	for i := range answers {
		addPrice(v, run, &answers[i])
	}

	// For a single run that fits now, check all limits at the place that it would get.
	if p := &answers[0]; count == 1 && p.Fits {
		place := &state.Suggestion{Node: p.Node, Devices: p.Devices}
		if denial := v.CheckAdmission(run, place, v.Now()); denial != nil {
			p.Denied = denial.Message
		}
	}

	// Concurrency limits don't depend on the place, so they can also be checked for several runs, or for one that has
	// to wait.
	out := summarizePlacements(answers, count)
	if out.Denied == "" {
		denial := v.CheckAdmission(run, nil, v.Now())
		if denial != nil && denial.Code == model.CodeConcurrency {
			out.Denied = denial.Message
		}
	}

	// If the run is denied, keep only the rate. The price's forecast of how long the budgets will last assumes that
	// the run starts now, and its date and advice would conflict with the denial's.
	if out.Denied != "" && out.Price != nil {
		out.Price = &model.RunPrice{Rate: out.Price.Rate}
	}
	return out
}

// planInstance returns the instance that a command would create, along with its Plan. replaced is the ID of the
// instance that it would replace, if any.
func planInstance(
	ctx context.Context, v *api.View, cmd *state.CreateInstance, replaced string,
) (*model.Instance, error) {
	if err := tryCreation(v, *cmd, replaced); err != nil {
		return nil, err
	}

	// Build the instance that the command would create.
	w := v.Workspace(cmd.Workspace)
	inst := &model.Instance{
		Workspace:     w.ID,
		Project:       cmd.Project,
		Name:          cmd.Name,
		Description:   cmd.Description,
		Owner:         v.Caller.User,
		ClusterID:     v.Cluster().ID,
		Template:      cmd.Template,
		Secrets:       cmd.Secrets,
		Resources:     cmd.Resources,
		Kind:          cmd.Kind,
		Spec:          cmd.Spec,
		Policies:      cmd.Policies,
		ToBeDeletedAt: cmd.ToBeDeletedAt,
		LocalFolder:   cmd.LocalFolder,
		CreatedAt:     v.Now(),
		JobArray:      model.NewArray(cmd.JobArray),
		Gang:          cmd.Gang(),
		Budget:        cmd.Budget,
		WebUsers:      model.SortedUsers(cmd.WebUsers),
		Desired:       model.DesiredStopped,
		Status:        model.StatusStopped,
		Reason:        "dry_run",
		Message:       "nothing was created",
		Parent:        v.Caller.Instance,
	}
	inst.LocalFolder.Scope = cmp.Or(v.Caller.NameScope, cmd.LocalFolder.Scope)
	inst.RestartPolicy = inst.RestartPolicy.WithDefault(inst.Kind)
	inst = inst.WithTimeLimits(w)
	addArrayPrice(v, inst)

	// Ask the scheduler where its first run would go.
	run := &model.Run{
		Phase:       model.PhasePending,
		Workspace:   w.ID,
		User:        v.Caller.User,
		Kind:        inst.Kind,
		Priority:    inst.Priority,
		Preemptible: inst.Preemptible,
		Resources:   inst.Resources,
		Spec:        inst.Spec,
		Volume:      cmd.Volume,
	}
	if old := v.Instance(replaced); old != nil && run.Volume == "" && v.CheckOwner(old) == nil {
		run.Volume = old.Volume // its replacement takes it over
	}
	run.Size = inst.Size
	placement := planPlacement(v, run, w, max(1, inst.Size))
	inst.Plan = &model.InstancePlan{Spec: inst.Spec, Placement: placement}
	inst.Plan.Spec.Env = sealedenv.Masked(inst.Spec.Env)

	if inst.IsSetup() {
		inst.Plan.SetupKey = cmd.Setup.ScopedKey()
		inst.Plan.CachedSetups = images.CachedSetups(v, w.ID, &cmd.Setup)
		images.CheckSetupSpace(ctx, v, inst, &cmd.Setup)
	}

	// An instance that has to wait for other jobs can't start now either, and that reason takes precedence.
	waitMessage, err := state.BindDependencies(v.View, inst, cmd.After)
	if err != nil {
		return nil, err
	}
	inst.Plan.Placement.Denied = cmp.Or(waitMessage, inst.Plan.Placement.Denied)

	if old := v.Instance(replaced); old != nil && v.CheckOwner(old) == nil {
		inst.Plan.Changes, err = changesBetween(v, *old.WithTimeLimits(w), *inst)
		if err != nil {
			return nil, err
		}
	}
	return inst, nil
}

// changesBetween returns the settings that differ between an instance and its replacement. It compares the plaintext of
// their variables, because the same value may be sealed in only one of them. A change names a variable, not its value.
func changesBetween(v *api.View, old, next model.Instance) ([]model.Change, error) {
	// Only for the owner, or an admin could test guesses at a value without leaving a trace.
	if old.Owner != v.Caller.User {
		return old.ChangesTo(&next), nil
	}

	for _, spec := range []*model.RunSpec{&old.Spec, &next.Spec} {
		env, err := sealedenv.Open(v.Service.Cluster, spec.Env)
		if err != nil {
			return nil, err
		}
		spec.Env = sealedenv.WithoutMarks(env)
	}
	return old.ChangesTo(&next), nil
}

// tryCreation returns the error that applying cmd to the cluster state would return, if any, without applying it.
func tryCreation(v *api.View, cmd state.CreateInstance, replaced string) error {
	cmd.ID = api.NewID()
	cmd.Run = api.NewID()
	for rank := range cmd.Ranks {
		cmd.Ranks[rank] = api.NewID()
	}

	var commands []state.Command
	var oldRun *model.Run
	if old := v.Instance(replaced); old != nil { // it may already have been deleted
		commands = append(commands, &state.DeleteInstance{ID: replaced})
		oldRun = v.Run(old.Run)
	}
	commands = append(commands, &cmd)

	err := v.TryCommands(v.NewRequestCaller(), v.Now(), commands...)
	if model.CodeOf(err) != model.CodeConcurrency || oldRun == nil || !oldRun.Phase.IsActive() {
		return err
	}

	// The old instance's run counts against the limits until it has stopped, so check them without that run.
	next := &model.Run{Workspace: cmd.Workspace, User: v.Caller.User, Kind: cmd.Kind, Resources: cmd.Resources}
	if denial := v.CheckReplacement(next, oldRun); denial != nil {
		return denial
	}
	cmd.Start = false
	return v.TryCommands(v.NewRequestCaller(), v.Now(), commands...)
}

// addSecretChanges adds the secret template variables to which req gives a new value to the plan's changes. Only the
// owner of the instance that req replaces learns whether they match.
func addSecretChanges(
	v *api.View, plan *model.InstancePlan, cmd *state.CreateInstance, req *model.CreateInstanceRequest,
) error {
	old := v.Instance(req.Replaces)
	if old == nil || old.Owner != v.Caller.User || v.Caller.Run != "" {
		return nil
	}

	for _, name := range slices.Sorted(maps.Keys(req.Template.Variables)) {
		sealed, wasSecret := old.Secrets[name]
		if _, isSecret := cmd.Secrets[name]; !isSecret || !wasSecret {
			continue
		}

		stored, err := v.Service.Cluster.Open(sealed)
		if err != nil {
			return err
		}
		if stored.Reveal() != req.Template.Variables[name] {
			plan.Changes = append(plan.Changes, model.Change{Flag: "var", Item: name})
		}
	}
	return nil
}

// addPrice adds to p the resources that a run would get at that placement, and their price. A run that has to wait only
// gets the hourly rate, with no forecast of how long the budgets will last.
func addPrice(v *api.View, run *model.Run, p *model.Placement) {
	place := model.Place{Node: p.Node, Devices: p.Devices}
	if p.Expected != nil {
		place = p.Expected.Place
	}
	if granted := state.GrantOn(v.View, place.Node, run.Resources); granted != run.Resources {
		p.Resources = &granted
	}

	suggestion := &state.Suggestion{Node: place.Node, Devices: place.Devices}
	p.Price = v.Costs(v.Now()).PriceAt(run, suggestion, v.Caller.StateCaller())
	if p.Price != nil && !p.Fits {
		p.Price = &model.RunPrice{Rate: p.Price.Rate}
	}
}

// summarizePlacements combines a dry run's placements for count runs into one. A dry run stops at the first run that
// doesn't fit, so the last answer says whether all of them do.
func summarizePlacements(answers []model.Placement, count int) model.Placement {
	out := answers[len(answers)-1]
	if out.Price != nil && !out.Fits {
		// The price is for a single run at its expected place, so multiply it by the number of runs.
		out.Price = &model.RunPrice{Rate: out.Price.Rate * int64(count)}
	}

	if count == 1 {
		return out
	}
	if out.Fits {
		return model.Placement{Fits: true, Message: fmt.Sprintf("all %d fit now", count), Price: sumPrices(answers)}
	}
	if len(answers) > 1 {
		out.Message = fmt.Sprintf("%d of %d fit now. The next one doesn't: %s", len(answers)-1, count, out.Message)
	}
	return out
}

// sumPrices returns the combined rate of all placements, without a forecast, or nil if they're free.
func sumPrices(placements []model.Placement) *model.RunPrice {
	sum := &model.RunPrice{}
	for _, p := range placements {
		if p.Price != nil {
			sum.Rate += p.Price.Rate
		}
	}
	if sum.Rate == 0 {
		return nil
	}
	return sum
}
