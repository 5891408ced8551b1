package workload

import (
	"context"
	"maps"
	"slices"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// dependencyGraph loads jobs and their direct and indirect dependencies. A task or rank stands for its whole job.
type dependencyGraph struct {
	cl *client.Client

	// ids maps a name or ID to the job's ID. It has no entry for a job that wasn't found.
	ids map[string]string

	// upstream maps a job's ID to the IDs of all the jobs that it depends on, directly or not.
	upstream map[string]map[string]bool
}

// load adds a job and its dependencies to the graph. It returns the job's ID, or "" if there is no such job.
func (g *dependencyGraph) load(ctx context.Context, ref string) (id string, err error) {
	if id, loaded := g.ids[ref]; loaded || ref == "" {
		return id, nil
	}

	inst, err := g.cl.Instances.Get(ctx, ref)
	if err == nil && inst.IsPart() {
		inst, err = g.cl.Instances.Get(ctx, inst.JobID())
	}
	code := model.CodeOf(err)
	if code == model.CodeNotFound || code == model.CodeConflict {
		// This is a deleted dependency, or a bad name that starting the job will report.
		return "", nil
	}
	if err != nil {
		return "", err
	}

	id = inst.ID
	g.ids[ref] = id
	if g.upstream[id] != nil {
		return id, nil // already loaded under another name
	}

	g.upstream[id] = map[string]bool{}
	for _, d := range inst.After {
		for _, job := range []string{d.ID, d.ReplacedBy} {
			other, err := g.load(ctx, job)
			if err != nil {
				return "", err
			}
			if other != "" {
				g.upstream[id][other] = true
				maps.Copy(g.upstream[id], g.upstream[other])
			}
		}
	}
	return id, nil
}

func loadDependencyGraph(ctx context.Context, cl *client.Client, refs []string) (*dependencyGraph, error) {
	g := &dependencyGraph{cl: cl, ids: map[string]string{}, upstream: map[string]map[string]bool{}}
	for _, ref := range refs {
		if _, err := g.load(ctx, ref); err != nil {
			return nil, err
		}
	}
	return g, nil
}

// dependsOn reports whether one loaded job depends on another, directly or not.
func (g *dependencyGraph) dependsOn(ref, other string) bool {
	return g.upstream[g.ids[ref]][g.ids[other]]
}

// startInOrder calls start for dependencies before their dependents, which would otherwise run on the old results. For
// the same reason, it skips the dependents of a job that fails to start.
func startInOrder(ctx context.Context, cl *client.Client, refs []string, start func(ref string) error) error {
	g, err := loadDependencyGraph(ctx, cl, refs)
	if err != nil {
		return err
	}

	// A job has more upstream jobs than any of its dependencies, so sorting by that count puts dependencies first.
	refs = slices.SortedStableFunc(slices.Values(refs), func(x, y string) int {
		return len(g.upstream[g.ids[x]]) - len(g.upstream[g.ids[y]])
	})

	var failed []string
	return cli.ForEach(ctx, refs, func(ref string) error {
		for _, other := range failed {
			if g.dependsOn(ref, other) {
				return model.Errorf(model.CodeConflict, "skipped %s: it depends on %s, which didn't start", ref, other)
			}
		}

		err := start(ref)
		if err != nil {
			failed = append(failed, ref)
		}
		return err
	})
}
