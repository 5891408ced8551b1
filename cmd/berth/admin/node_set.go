package admin

import (
	"context"
	"fmt"
	"reflect"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/internal/message"
	"berth/model"
	"berth/model/label"
)

func nodeSetCommand(a *cli.App) *cobra.Command {
	var change model.UpdateNodeRequest
	var runs, role string
	spec := cobra.Command{
		Use:   "set",
		Short: "Change a node's labels, pool or role",
		Long: `Change a node's labels, pool or role, or turn scheduling off. Active runs aren't affected.

Runs select nodes by label with --on. The "pool" label puts a node in a pool. A pool is open
to all workspaces until you assign it with berth workspace set --pools.

Use --runs off for a dedicated server. It gets no runs, and its hardware isn't counted as free.

--role promotes a worker to server or demotes a server, and waits until that's done. The node
keeps its volumes. Servers can decrypt every secret in the cluster.

If an instance can no longer use the node, its volume moves elsewhere on the next start.`,
		Example: `  berth admin node set gpu-3 gpu-4 --label pool=teaching --label rack=b
  berth admin node set gpu-3 --remove-label pool
  berth admin node set server-1 --runs off
  berth admin node set gpu-4 --role server`,
	}

	update := func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		if role == "" {
			return cl.Nodes.DoWith(ctx, ref, "update", change)
		}

		// Apply the other settings first, because the role change may demote the server that we're connected to.
		if !reflect.ValueOf(change).IsZero() {
			if _, err := cl.Nodes.DoWith(ctx, ref, "update", change); err != nil {
				return nil, err
			}
		}
		return changeRole(ctx, a, cl, ref, role)
	}

	send := func(ctx context.Context, cl *client.Client, ref string) (n *model.Node, err error) {
		if !reflect.ValueOf(change).IsZero() {
			n, err = cl.Nodes.DoWith(ctx, ref, "update", change)
		}
		if err != nil || role == "" {
			return n, err
		}
		return cl.SetNodeRole(ctx, ref, role)
	}

	outcome := func(n *model.Node) message.Text {
		showRole := role != ""
		return message.Plain(describeNodeSettings(n, change, showRole))
	}

	c := nodeStepsCommand(a, spec, send, update, outcome)
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if runs != "" {
			change.NoRuns = new(runs == "off")
		}

		// RequireChange rejects an empty update, but --role is sent separately and counts as a change by itself.
		if role != "" {
			return nil
		}
		return cli.RequireChange(c, change)
	}

	c.Flags().Var(quantity.WordFlag(&role, model.NodeServer, model.NodeWorker), "role",
		"server or worker (use the current role to cancel a pending change)")
	addNodeSettingFlags(c, &change.SetLabels, &runs)
	c.Flags().StringSliceVar(&change.RemoveLabels, "remove-label", nil, "remove the label with this `key` (repeatable)")
	return c
}

// addNodeSettingFlags adds the --label and --runs flags to c. They store their values in *labels and *runs.
func addNodeSettingFlags(c *cobra.Command, labels *map[string]string, runs *string) {
	c.Flags().Func("label", "set a `KEY=VALUE` label, e.g. pool=teaching (repeatable)", func(text string) error {
		for pair := range strings.SplitSeq(text, ",") {
			key, value, _ := strings.Cut(pair, "=")
			if value == "" {
				return message.Errorf("label %q must be KEY=VALUE, e.g. pool=teaching", pair).
					Advise("To remove a label: `berth admin node set NODE --remove-label KEY`")
			}
			if previous, exists := (*labels)[key]; exists && previous != value {
				return fmt.Errorf("conflicting values for label %s: %s and %s", key, previous, value)
			}

			if *labels == nil {
				*labels = map[string]string{}
			}
			(*labels)[key] = value
		}
		return label.Validate(*labels)
	})

	cli.AllowRepeats(c.Flags(), "label")
	c.Flags().Var(quantity.WordFlag(runs, "on", "off"), "runs",
		"schedule runs on the node: on, or off for a dedicated server")
}

// describeNodeSettings returns the line that confirms an update, with the new values of the settings that changed.
func describeNodeSettings(n *model.Node, change model.UpdateNodeRequest, showRole bool) string {
	var parts []string
	if showRole {
		parts = append(parts, "role "+n.Role)
	}

	if change.SetLabels != nil || change.RemoveLabels != nil {
		text := "no labels"
		if len(n.Labels) > 0 {
			text = "labels " + label.Format(n.Labels)
		}
		parts = append(parts, text)
	}

	if n.NoRuns {
		parts = append(parts, "runs off")
	} else if change.NoRuns != nil {
		parts = append(parts, "runs on")
	}
	return "node " + n.Name + " updated (" + strings.Join(parts, ", ") + ")"
}
