package workload

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/model"
)

// addAfterFlag adds --after, which names the jobs that must finish before this one starts. If the flag isn't given,
// *after stays nil. With "none", it becomes an empty list, which clears any existing dependencies.
func addAfterFlag(c *cobra.Command, after *[]model.Dependency) {
	hasNone := false

	// parse is called for each use of the flag, and returns the dependencies to append to *after.
	parse := func(text string) (added []model.Dependency, err error) {
		if *after == nil {
			*after = []model.Dependency{}
		}

		if text == model.NoDependencies {
			hasNone = true
		} else {
			added, err = model.ParseDependencies(text)
			if err != nil {
				return nil, err
			}
		}

		if hasNone && len(*after)+len(added) > 0 {
			return nil, errors.New(`can't combine "` + model.NoDependencies + `" with job names`)
		}
		return added, nil
	}

	c.Flags().Var(quantity.ListFlag(after, parse), "after",
		"wait for JOB to succeed (JOB:any accepts any outcome); "+model.NoDependencies+" to clear (repeatable)")
}

// dependencyRows returns a row for each dependency, showing its condition, its state and where its results are.
func dependencyRows(after []model.Dependency) [][]string {
	return output.Map(after, func(d model.Dependency) []string {
		state := string(d.State)
		if d.IsDeleted {
			state += ", deleted"
		}

		if d.Input != "" {
			state += ", results in $BERTH_INPUTS/" + d.Input
		} else if d.IsClosed {
			state += ", no access to its results"
		}

		if d.IsStale {
			state += " (stale)"
		}
		return []string{d.Job + ":" + string(d.Condition), state}
	})
}

// awaitedJobsText names the first job that keeps an instance from starting, followed by a count of the others. It
// returns an empty string if there is no such job.
func awaitedJobsText(i *model.Instance) string {
	var state model.DependencyState
	switch i.Reason {
	case model.ReasonWaitingForDependency:
		state = model.DependencyWaiting
	case model.ReasonDependencyFailed:
		state = model.DependencyFailed
	default:
		return ""
	}

	var names []string
	for _, d := range i.After {
		if d.State == state {
			names = append(names, d.Job)
		}
	}

	switch len(names) {
	case 0:
		if waitsForSetup := i.SetupJob != ""; waitsForSetup {
			return "setup"
		}
		return ""
	case 1:
		return names[0]
	}
	return fmt.Sprintf("%s +%d", names[0], len(names)-1)
}
