package workload

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// A worker node, or a server in a cluster that has no leader, can't give an up-to-date answer for the whole cluster.
// When berth ps and berth logs talk to such a node's control socket, they fall back to the node's local view, which
// lists only the runs on that node.

// listWithLocalView implements berth ps on a node's control socket. listCluster prints the normal list.
//
//   - If the node is up to date, it calls listCluster.
//   - If the node has only the cluster's last known state, it calls listCluster, and may add the node's own runs.
//   - Otherwise, it lists only the node's own runs.
func listWithLocalView(
	c *cobra.Command, a *cli.App, cl *client.Client, w *cli.WatchFlags, listCluster func() error,
) error {
	view, err := cl.LocalView(c.Context())
	if err != nil {
		return err
	}
	if view.Why == "" { // Why gives the reason for falling back, and there is none
		return listCluster()
	}

	filtered := slices.ContainsFunc([]string{"mine", "array", "status", "kind"}, c.Flags().Changed)
	if !view.HasClusterState {
		if filtered {
			return model.Errorf(model.CodeUnavailable, "can't filter the list: %s", view.Why).
				Advise("To see this node's runs: `berth ps`")
		}
		a.PrintNote("note: showing only the runs on %s (%s)", view.Node, view.Why)
		return showLocalRuns(c.Context(), a, cl, w)
	}

	a.PrintNote("note: %s, so this list may be out of date", view.Why)
	if err := listCluster(); err != nil {
		return err
	}

	// Add a second table only to unfiltered, one-time output that's meant for a person.
	isOneTimeTable := canTruncateList(a, c)
	if !isOneTimeTable || filtered || len(view.Runs) == 0 {
		return nil
	}
	a.PrintNote("Currently on %s:", view.Node)
	return showLocalRuns(c.Context(), a, cl, w)
}

// showLocalRuns prints the runs in the node's local view.
func showLocalRuns(ctx context.Context, a *cli.App, cl *client.Client, w *cli.WatchFlags) error {
	fetch := func(ctx context.Context, cl *client.Client) ([]model.LocalRun, error) {
		current, err := cl.LocalView(ctx)
		return current.Runs, err
	}
	return cli.ShowList(ctx, a, cl, w, fetch, localRunView)
}

func localRunView(*cli.NameResolver) output.View[model.LocalRun] {
	return output.View[model.LocalRun]{
		Columns: []output.Column[model.LocalRun]{
			{Title: "NAME", Cell: func(r *model.LocalRun) string { return r.Name }},
			{Title: "WORKSPACE", Cell: func(r *model.LocalRun) string { return r.Workspace }},
			{Title: "OWNER", Cell: func(r *model.LocalRun) string { return r.Owner }},
			{Title: "STATUS", Cell: func(r *model.LocalRun) string {
				return strings.ToUpper(cmp.Or(string(r.Phase), "unknown"))
			}},
			{Title: "GPUS", Cell: func(r *model.LocalRun) string { return strconv.Itoa(r.GPUs) }},
			{Title: "AGE", Cell: func(r *model.LocalRun) string { return output.Age(r.StartedAt) }},
			{Title: "IMAGE", Wide: true, Cell: func(r *model.LocalRun) string { return r.Image }},
			{Title: "RUN", Wide: true, Cell: func(r *model.LocalRun) string { return r.Run }},
			{Title: "MESSAGE", Cell: func(r *model.LocalRun) string { return r.Message }},
		},
		ID: func(r *model.LocalRun) string { return r.Run },
	}
}

// printLocalLogs implements berth logs on a node that doesn't have the cluster's state.
func printLocalLogs(
	ctx context.Context, a *cli.App, cl *client.Client, view model.LocalView, ref string, o client.LogOptions,
) (err error) {
	if o.Previous {
		return model.Errorf(model.CodeUnavailable, "can't look up the previous run: %s", view.Why).
			Advise("If you know its ID, use --run")
	}
	if o.Run == "" {
		if o.Run, err = findLocalRun(view, ref); err != nil {
			return err
		}
	}

	a.PrintNote("note: showing only the logs on %s (%s)", view.Node, view.Why)
	return cl.LocalLogs(ctx, o, a.Stdout)
}

// findLocalRun returns the ID of an instance's latest run on this node. ref is NAME or OWNER/NAME.
func findLocalRun(view model.LocalView, ref string) (string, error) {
	var found model.LocalRun
	for _, r := range view.Runs {
		if ref != r.Name && ref != r.Owner+"/"+r.Name {
			continue
		}

		// If an earlier run matched too, it has to belong to the same instance.
		if found.Run != "" && (found.Workspace != r.Workspace || found.Owner != r.Owner) {
			return "", model.Errorf(model.CodeConflict, "several instances on %s are named %s", view.Node, ref).
				Advise("Choose one with -w WORKSPACE or OWNER/NAME")
		}
		if found.Run != "" && found.Instance != r.Instance {
			return "", model.Errorf(model.CodeConflict, "several jobs on %s are named %s", view.Node, ref).
				Advise("Choose one with --run %s or --run %s", found.Run, r.Run)
		}
		found = r
	}

	if found.Run == "" {
		return "", model.Errorf(model.CodeNotFound, "%s not found on %s, and other nodes can't be searched: %s",
			ref, view.Node, view.Why).
			Advise("To see this node's runs: `berth ps`")
	}
	return found.Run, nil
}
