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
	"berth/model"
	"berth/model/label"
)

func nodeSetCommand(a *cli.App) *cobra.Command {
	var change model.UpdateNodeRequest
	var runs, role string
	c := nodeActionCommand(a, cobra.Command{
		Use:   "set",
		Short: "Change the labels, the pool or the role of nodes, or keep all runs off them",
		Long: `Changes the settings of nodes whose flags are given. Runs choose nodes by their labels
with --on. The label pool puts a node into a pool. All workspaces may use a pool until
berth workspace set --pools gives the pool to some of them.

--runs off is for a server that only manages the cluster: it gets no runs, and its
hardware doesn't count as free.

--role makes a worker a server, or a server a worker, and waits for that. The node keeps
its volumes. A server gets the keys for all secrets of the cluster.

Current runs go on after each change; berth admin node drain ends them. An instance whose
volume is on a node that it may no longer use moves at its next start.`,
		Example: `  berth admin node set gpu-3 gpu-4 --label pool=teaching --label rack=b
  berth admin node set gpu-3 --remove-label pool
  berth admin node set server-1 --runs off
  berth admin node set gpu-4 --role server`,
	}, func(ctx context.Context, cl *client.Client, ref string) (*model.Node, error) {
		if role == "" {
			return cl.Nodes.DoWith(ctx, ref, "update", change)
		}
		if !reflect.ValueOf(change).IsZero() { // first, because this server may become a worker
			if _, err := cl.Nodes.DoWith(ctx, ref, "update", change); err != nil {
				return nil, err
			}
		}
		return changeRole(ctx, a, cl, ref, role)
	}, func(n *model.Node) string {
		return describeNodeSettings(n, change, role != "")
	})
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if runs != "" {
			change.NoRuns = new(runs == "off")
		}
		if role != "" {
			return nil
		}
		return cli.RequireChange(c, change)
	}
	c.Flags().Var(quantity.WordFlag(&role, model.NodeServer, model.NodeWorker), "role", "server or worker; the present role cancels a change")
	addNodeSettingFlags(c, &change.SetLabels, &runs)
	c.Flags().StringSliceVar(&change.RemoveLabels, "remove-label", nil, "`key` of a label to remove; can be repeated")
	return c
}

// addNodeSettingFlags adds the flags --label and --runs.
func addNodeSettingFlags(c *cobra.Command, labels *map[string]string, runs *string) {
	c.Flags().Func("label", "label as `KEY=VALUE`, such as pool=teaching; can be repeated", func(text string) error {
		for pair := range strings.SplitSeq(text, ",") {
			key, value, _ := strings.Cut(pair, "=")
			if value == "" {
				return fmt.Errorf("%q must be KEY=VALUE, as in pool=teaching; berth admin node set NODE --remove-label KEY removes a label", pair)
			}
			if old, exists := (*labels)[key]; exists && old != value {
				return fmt.Errorf("a node has one value for %s: choose %s or %s", key, old, value)
			}
			if *labels == nil {
				*labels = map[string]string{}
			}
			(*labels)[key] = value
		}
		return label.Validate(*labels)
	})
	c.Flags().Var(quantity.WordFlag(runs, "on", "off"), "runs", "off: the node gets no runs, such as a server that only manages the cluster; on: it gets runs")
}

// describeNodeSettings returns a sentence with the settings of a node that a command has changed.
func describeNodeSettings(n *model.Node, change model.UpdateNodeRequest, showsRole bool) string {
	var parts []string
	if showsRole {
		parts = append(parts, "is a "+n.Role)
	}
	if change.SetLabels != nil || change.RemoveLabels != nil {
		text := "has no labels"
		if len(n.Labels) > 0 {
			text = "has the labels " + label.Format(n.Labels)
		}
		parts = append(parts, text)
	}
	if n.NoRuns {
		parts = append(parts, "takes no runs")
	} else if change.NoRuns != nil {
		parts = append(parts, "takes runs")
	}
	return "node " + n.Name + " " + strings.Join(parts, ", and ")
}
