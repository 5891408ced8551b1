package workload

import (
	"context"
	"maps"
	"slices"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// dependencyGraph holds jobs and their direct and indirect dependencies, as set with --after. Commands that start
// several jobs use it to start them in order. A task of an array or a rank of a gang is treated as its whole job.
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
		// Either a dependency was deleted, or the user gave a bad name. The start request will report a bad name.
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
		// If a newer job has taken over the dependency's name, depend on both.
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

// inOrder returns the loaded jobs with dependencies before the jobs that depend on them.
func (g *dependencyGraph) inOrder(refs []string) []string {
	// A job has more upstream jobs than any of its dependencies, so sorting by that count puts dependencies first.
	return slices.SortedStableFunc(slices.Values(refs), func(x, y string) int {
		return len(g.upstream[g.ids[x]]) - len(g.upstream[g.ids[y]])
	})
}

// checkStarts returns an error unless start would succeed for all of refs, in the order of startInOrder.
func checkStarts(ctx context.Context, cl *client.Client, refs []string, start actionFunc) error {
	if len(refs) > 1 {
		g, err := loadDependencyGraph(ctx, cl, refs)
		if err != nil {
			return err
		}
		refs = g.inOrder(refs)
	}

	return cli.CheckAll(ctx, cl, refs, func(ctx context.Context, ref string) error {
		_, err := start(cl, ctx, ref)
		return err
	})
}

// startInOrder calls start for each of refs, with dependencies before the jobs that depend on them. Otherwise, those
// jobs would run on old results. For the same reason, if a job fails to start, the jobs that depend on it are skipped.
func startInOrder(ctx context.Context, cl *client.Client, refs []string, start func(ref string) error) error {
	g, err := loadDependencyGraph(ctx, cl, refs)
	if err != nil {
		return err
	}

	var failed []string
	return cli.ForEach(ctx, g.inOrder(refs), func(ref string) error {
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
