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
		Short: "Show the output of an instance or a job",
		Long: `Shows the output of an instance's latest run, of the run before (--previous), or of the
run given by --run. The output of an ended run is available as long as its node keeps
it. -f follows the output until the run ends.

For a gang, the command shows the lines of all jobs, each after the job's rank. -f
then also waits for the start, and follows the gang through its restarts.`,
		Example: `  berth logs nb
  berth logs -f --tail 20 nb
  berth logs nb --since 10m --timestamps
  berth logs train --run 01980000-0000-7000-800d-000000000007`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if c.Flags().Changed("tail") {
				if tail < 0 {
					return cli.Usagef("--tail %d is invalid: use 0 or more lines", tail)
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
	f.BoolVarP(&o.Follow, "follow", "f", false, "follow the output until the run ends")
	f.IntVar(&tail, "tail", 0, "number of lines from the end (default: all)")
	f.StringVar(&o.Since, "since", "", "only lines that are newer: a duration such as 10m, or a time such as 2026-01-31T12:00:00Z")
	f.BoolVarP(&o.Timestamps, "timestamps", "t", false, "begin each line with its time in UTC")
	f.BoolVarP(&o.Previous, "previous", "p", false, "output of the run before the latest one, for example before a restart")
	f.StringVar(&o.Run, "run", "", "id of an earlier run (see berth get NAME -o wide)")
	return c
}

func printLogs(ctx context.Context, a *cli.App, cl *client.Client, ref string, o client.LogOptions) error {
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
