package leader

import (
	"context"
	"fmt"
	"slices"
	"time"

	"berth/internal/keyset"
	"berth/internal/retry"
	"berth/model"
	modelprocess "berth/model/process" // the tests have a type named process
	"berth/model/sealedenv"
	"berth/state"
)

const (
	// maxSealPasses limits how often a term goes through the state. A pass misses the rows that change while it runs,
	// and the next term picks up whatever the last pass has missed.
	maxSealPasses = 10
	sealPause     = 10 * time.Second // between passes
	// sealBatchBytes is the size at which a command is full.
	sealBatchBytes = 256 << 10
)

// sealOldVariables seals the credentials that are stored in plaintext, as soon as the cluster's version allows it. They
// date from before an upgrade, or come from a snapshot of that time. It returns when ctx is done.
func sealOldVariables(ctx context.Context, cluster proposer, keys keyset.Source) error {
	for view := cluster.View(); view.Cluster().Version < state.SealedVariablesVersion; view = cluster.View() {
		if err := view.Wait(ctx, state.TopicCluster); err != nil {
			return nil // ctx is done
		}
	}

	for range maxSealPasses {
		commands := sealCommands(cluster.View(), keys)
		for _, cmd := range commands {
			if err := cluster.Propose(ctx, cmd); err != nil {
				return fmt.Errorf("seal environment variables: %w", err)
			}
		}
		if len(commands) == 0 || !retry.Sleep(ctx, sealPause, nil) {
			break
		}
	}

	<-ctx.Done() // otherwise the leader would start this loop again
	return nil
}

// sealCommands returns the commands that seal all exposed variables in the state.
func sealCommands(view state.View, keys keyset.Source) []*state.SealVariables {
	exposes := func(env []modelprocess.EnvVar) bool { return slices.ContainsFunc(env, sealedenv.IsExposed) }

	// commandFor returns the command to add a row of the given size to.
	var commands []*state.SealVariables
	var filled int
	commandFor := func(size int) *state.SealVariables {
		if len(commands) == 0 || filled >= sealBatchBytes {
			commands = append(commands, &state.SealVariables{})
			filled = 0
		}
		filled += size
		return commands[len(commands)-1]
	}

	for inst := range view.StoredInstances() {
		var overrides []modelprocess.EnvVar
		if inst.Overrides != nil {
			overrides = inst.Overrides.Spec.Env
		}
		if !exposes(inst.Spec.Env) && !exposes(overrides) {
			continue
		}

		cmd := commandFor(inst.TextSize())
		cmd.Instances = append(cmd.Instances, state.SealedEnv{
			ID:          inst.ID,
			ModifyIndex: inst.ModifyIndex,
			Env:         sealedenv.Seal(keys, sealedenv.OwnerOf(inst), inst.Spec.Env),
			Overrides:   sealedenv.Seal(keys, sealedenv.OwnerOf(inst), overrides),
		})
	}

	for run := range view.AllRuns() {
		if !exposes(run.Spec.Env) {
			continue
		}

		// A run's variables must be sealed like its instance's, or they would look changed.
		owner := sealedenv.Owner{Workspace: run.Workspace, User: run.User}
		if inst := view.Instance(run.Instance); inst != nil {
			owner = sealedenv.OwnerOf(inst)
		}

		cmd := commandFor(run.Spec.TextSize())
		cmd.Runs = append(cmd.Runs, state.SealedEnv{
			ID:          run.ID,
			ModifyIndex: run.ModifyIndex,
			Env:         sealedenv.Seal(keys, owner, run.Spec.Env),
		})
	}

	for template := range view.Templates("") {
		if !exposes(template.Env) {
			continue
		}

		cmd := commandFor(model.MaxSpecSize)
		cmd.Templates = append(cmd.Templates, state.SealedEnv{
			ID:          template.Name,
			ModifyIndex: template.ModifyIndex,
			Env:         sealedenv.Seal(keys, sealedenv.Owner{}, template.Env),
		})
	}
	return commands
}
