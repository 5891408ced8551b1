package workload

import (
	"context"
	"slices"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// confirmReruns asks for confirmation before rerunning jobs that succeeded, since that can overwrite their results. It
// doesn't ask about a job if the intent is clear, which is the case when:
//
//   - the job's inputs are stale, meaning that it used results of a dependency that are now out of date; or
//   - refs also names a job in the same pipeline, meaning that one of the two depends on the other.
func confirmReruns(ctx context.Context, a *cli.App, cl *client.Client, refs []string) error {
	if a.Yes {
		return nil
	}

	graph, err := loadDependencyGraph(ctx, cl, refs)
	if err != nil {
		return err
	}

	var effects []string
	for _, ref := range refs {
		if graph.ids[ref] == "" {
			continue // the job doesn't exist; the start request will report that
		}

		inPipeline := slices.ContainsFunc(refs, func(other string) bool {
			return graph.dependsOn(ref, other) || graph.dependsOn(other, ref)
		})
		if inPipeline {
			continue
		}

		current, err := hasCurrentResults(ctx, cl, ref)
		if err != nil {
			return err
		}
		if current {
			effects = append(effects, ref+" already succeeded, and rerunning it can overwrite its results")
		}
	}

	if len(effects) == 0 {
		return nil
	}
	return a.ConfirmEffects(effects, "Rerun anyway?")
}

// hasCurrentResults reports whether starting ref would rerun a job, task or rank that already succeeded with its latest
// inputs.
func hasCurrentResults(ctx context.Context, cl *client.Client, ref string) (bool, error) {
	inst, err := cl.Instances.Get(ctx, ref)
	if err != nil {
		return false, err
	}

	if inst.JobStatus() != model.JobSucceeded {
		return false, nil
	}

	// A whole array is safe to start: the tasks that succeeded are rerun only if the array's inputs are stale.
	if inst.JobArray != nil {
		return false, nil
	}

	// For a task or rank, check the inputs of the job that it belongs to.
	if inst.IsPart() {
		if inst, err = cl.Instances.Get(ctx, inst.JobID()); err != nil {
			return false, err
		}
	}
	return !inst.HasStaleInputs(), nil
}
