package admin

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
)

func ClockCommand(a *cli.App) *cobra.Command {
	reset := &cobra.Command{
		Use:   "reset",
		Short: "Set the cluster's time back to the leader's clock",
		Long: `The cluster's time never goes back by itself. If a leader's clock was ahead, the
cluster's time stands still until real time has caught up, and berth status shows a
warning. After you have corrected the clock, this command sets the cluster's time to
the leader's clock.

No run is ended. Costs already charged to future days stay there, and deletion times
that were set in the meantime aren't corrected.`,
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
				a.PrintLine("cluster time set to %s; it was %s", output.Time(r.Now), words.ExactTime(r.Before))
			default:
				a.PrintLine("nothing was changed: the cluster's time isn't ahead of the leader's clock")
			}
			return nil
		}),
	}
	return a.Group("clock", "Manage the cluster's time", nil, nil, reset)
}
