package workload

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
)

func logsCommand(a *cli.App) *cobra.Command {
	var o client.LogOptions
	var tail int
	c := &cobra.Command{
		Use:   "logs INSTANCE",
		Short: "Show the logs of an instance or job",
		Long: `Show the logs of an instance or job. You get the latest run unless you pass --previous
or --run. Logs of finished runs are available as long as their node keeps them.

For a gang, each line is prefixed with its rank. -f waits for the gang to start and
follows it across restarts.`,
		Example: `  berth logs nb
  berth logs -f --tail 20 nb
  berth logs nb --since 10m --timestamps
  berth logs train --run 01980000-0000-7000-800d-000000000007`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if c.Flags().Changed("tail") {
				if tail < 0 {
					return cli.Usagef("--tail must be 0 or more (got %d)", tail)
				}
				o.Tail = &tail
			}
			if o.Previous && o.Run != "" {
				return cli.Usagef("--previous and --run can't be combined")
			}
			if age, err := quantity.ParseDuration(o.Since); err == nil {
				o.Since = age.String() // the API has no days
			}
			err := printLogs(c.Context(), a, cl, args[0], o)
			if o.Follow && c.Context().Err() != nil && errors.Is(err, c.Context().Err()) {
				return nil // an interrupt is the usual end of --follow
			}
			return err
		}),
	}
	f := c.Flags()
	f.BoolVarP(&o.Follow, "follow", "f", false, "stream the logs until the run ends")
	f.IntVar(&tail, "tail", 0, "number of lines to show from the end (default: all)")
	f.StringVar(&o.Since, "since", "", "show logs since a duration or timestamp, e.g. 10m or 2026-01-31T12:00:00Z")
	f.BoolVarP(&o.Timestamps, "timestamps", "t", false, "show timestamps (UTC)")
	f.BoolVarP(&o.Previous, "previous", "p", false, "show logs from the previous run")
	f.StringVar(&o.Run, "run", "", "show logs from this run ID (see berth get NAME -o wide)")
	return c
}

func printLogs(ctx context.Context, a *cli.App, cl *client.Client, ref string, o client.LogOptions) error {
	view, err := cl.LocalView(ctx)
	if err != nil {
		return err
	}
	if view.Why != "" && !view.HasClusterState {
		return printLocalLogs(ctx, a, cl, view, ref, o)
	}
	inst, err := cl.Instances.Get(ctx, ref)
	switch {
	case err != nil:
		return err
	case inst.IsGang():
		return printGangLogs(ctx, a, cl, inst, o)
	case o.Follow:
		return cl.FollowLogs(ctx, ref, o, a.Stdout)
	}
	return cl.Logs(ctx, ref, o, a.Stdout)
}
