package admin

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/words"
)

// ClockCommand returns the "berth admin cluster clock" command group.
func ClockCommand(a *cli.App) *cobra.Command {
	reset := &cobra.Command{
		Use:   "reset",
		Short: "Reset cluster time to the leader's clock",
		Long: `Reset cluster time after you fix a clock that was running ahead.

Cluster time never moves backward. If a leader's clock was ahead, cluster time stands still
until real time catches up, and berth status shows a warning.

Resetting doesn't stop any runs. It doesn't correct costs already charged to future days,
or expiration times set while the clock was wrong.`,
		Example: `  berth admin cluster clock reset`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			r, err := cl.ResetClock(c.Context())
			if err != nil {
				return err
			}

			switch {
			case a.IsMachineReadable():
				return a.WriteDocument(r)
			case r.Reset:
				a.PrintLine("cluster time reset to %s (was %s)", words.ExactTime(r.Now), words.ExactTime(r.Before))
			default:
				a.PrintLine("nothing to reset: cluster time isn't ahead of the leader's clock")
			}
			return nil
		}),
	}
	return a.Group("clock", "Manage cluster time", nil, nil, reset)
}
