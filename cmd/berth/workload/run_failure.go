package workload

import (
	"context"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// failureSections shows the last output of a failed run. name is the name of the run's instance.
func failureSections(n *cli.NameResolver, r *model.Run, name string) []output.Section {
	lines := n.LastOutput(r)
	if len(lines) == 0 {
		return nil
	}

	rows := output.Map(lines, func(line string) []string { return []string{line} })
	return []output.Section{
		{Label: "Last output", IsVerbatim: true, Rows: rows},
		{Label: "Full logs", Text: n.InWorkspace(r.Workspace, "berth logs "+name)},
	}
}

// printLastOutput writes the last output of an instance's latest run to standard error, if the run has failed.
func printLastOutput(ctx context.Context, a *cli.App, cl *client.Client, ref string) {
	inst, run := findLatestRun(ctx, cl, ref)
	lines := cli.NewNameResolver(ctx, cl).LastOutput(run)
	if len(lines) == 0 {
		return
	}

	a.PrintNote("Last output from %s (full logs: berth logs %s):", inst.Name, inst.Name)
	for _, line := range lines {
		a.Console.PrintNote("  %s", line) // unlike a.PrintNote, this prints the line as the program wrote it
	}
}

// findLatestRun returns an instance and its latest run. The run is nil if there is none, or after an error. Errors are
// dropped, because the callers only print optional notes.
func findLatestRun(ctx context.Context, cl *client.Client, ref string) (*model.Instance, *model.Run) {
	inst, err := cl.Instances.Get(ctx, ref)
	if err != nil || inst.Run == "" {
		return inst, nil
	}
	run, _ := cl.Runs.Get(ctx, inst.Run)
	return inst, run
}
