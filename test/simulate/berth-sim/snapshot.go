package main

import (
	"io"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/durablefile"
	"berth/test/simulate"
)

// snapshotResult is the summary that berth-sim snapshot prints.
type snapshotResult struct {
	Nodes int `json:"nodes"`
	GPUs  int `json:"gpus"`
	Runs  int `json:"runs"`
}

func snapshotCommand(a *cli.App) *cobra.Command {
	var nodeFile, podFile string
	c := &cobra.Command{
		Use:   "snapshot --nodes FILE --pods FILE",
		Short: "Write this cluster's nodes and runs to files for simulations",
		Long: `Writes the capacity of the cluster's nodes, and the requests of all waiting and active
runs, to two CSV files. Change the files to try a change of the cluster: add or remove nodes,
or repeat requests.

berth run --dry-run answers whether one more job would fit now.

Only runs that you may see are written. A node with GPUs of several types becomes one node
for each type. In simulations, all nodes take new runs and share their GPUs. Existing files
are replaced.`,
		Example: `  berth-sim snapshot --nodes nodes.csv --pods runs.csv
  berth-sim churn --nodes nodes.csv --pods runs.csv --load 0.9`,
		Args:              cli.Args(),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			if nodeFile == "" || podFile == "" {
				return cli.Usagef("name the files to write with --nodes and --pods")
			}

			nodes, err := cli.ListAll(c.Context(), cl.Nodes, client.ListOptions{})
			if err != nil {
				return err
			}
			devices, err := cli.ListAll(c.Context(), cl.Devices, client.ListOptions{})
			if err != nil {
				return err
			}
			runs, err := cli.ListAll(c.Context(), cl.Runs, client.ListOptions{Workspace: "*", Latest: true})
			if err != nil {
				return err
			}

			simNodes := simulate.DescribeNodes(nodes, devices)
			writeNodes := func(w io.Writer) error { return simulate.WriteNodes(w, simNodes) }
			if err := durablefile.WriteFrom(nodeFile, writeNodes); err != nil {
				return err
			}

			requests := simulate.DescribeRuns(runs, devices)
			writeRequests := func(w io.Writer) error { return simulate.WriteRequests(w, requests) }
			if err := durablefile.WriteFrom(podFile, writeRequests); err != nil {
				return err
			}

			summary := snapshotResult{Nodes: len(nodes), Runs: len(requests)}
			for i := range simNodes {
				summary.GPUs += simNodes[i].GPUs
			}

			if a.IsMachineReadable() {
				return a.WriteDocument(summary)
			}
			a.PrintLine("%s: nodes: %d, GPUs: %d", nodeFile, summary.Nodes, summary.GPUs)
			a.PrintLine("%s: runs: %d", podFile, summary.Runs)
			return nil
		}),
	}

	a.AddConnectionFlags(c)
	c.Flags().StringVar(&nodeFile, "nodes", "", "CSV file for the nodes")
	c.Flags().StringVar(&podFile, "pods", "", "CSV file for the requests of runs")
	return c
}
