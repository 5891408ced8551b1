package admin

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/model"
)

func reservationSetCommand(a *cli.App) *cobra.Command {
	var change model.UpdateReservationRequest
	var period periodFlags
	c := &cobra.Command{
		Use:   "set NAME",
		Short: "Change the period, the number of GPUs or the holder of a reservation",
		Long: `Changes a reservation, also an active one. Only cluster admins may change it. The
reservation keeps its GPUs where it can, and stays as it is if the change is refused.

--from alone moves the whole period. --for counts from the start. --for-workspace without
--for-user gives the GPUs to all members. Times are written as for
berth admin reservation create.`,
		Example: `  berth admin reservation set lab-1 --until 18:00
  berth admin reservation set thesis --gpus 4 --for-user bob`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			old, err := cl.Reservations.Get(c.Context(), args[0])
			if err != nil {
				return err
			}
			if err := cmp.Or(cli.RejectBoth(c, "for", "until"), period.change(&change, old, time.Now())); err != nil {
				return err
			}
			if err := cli.RequireChange(c, change); err != nil {
				return err
			}
			if change.Workspace != "" && change.User == nil {
				change.User = new("")
			}
			return reserve(a, cli.NewNameResolver(c.Context(), cl), change.DryRun, func(isDryRun bool) (*model.Reservation, error) {
				change.DryRun = isDryRun
				return cl.Reservations.Update(c.Context(), old.ID, change, 0)
			})
		}),
	}
	period.addTo(c, "")
	f := c.Flags()
	f.Var(quantity.NumberFlag(&change.GPUCount, ""), "gpus", "number of GPUs")
	f.Var(quantity.TextFlag(&change.User), "for-user", "the `user` who gets the GPUs")
	f.StringVar(&change.Workspace, "for-workspace", "", "the `workspace` whose runs get the GPUs")
	f.BoolVar(&change.DryRun, "dry-run", false, "show the GPUs and the runs in the way, and change nothing")
	return a.WithYesFlag(c)
}

// change writes the new period of a reservation to a request. For "now" the cluster's clock counts.
func (f *periodFlags) change(request *model.UpdateReservationRequest, old *model.Reservation, now time.Time) (err error) {
	var from time.Time
	from, request.Until, request.DurationSeconds, err = f.parse(now, old.From)
	request.StartsNow = f.from != "" && from.Equal(now)
	if f.from != "" && !request.StartsNow {
		request.From = from.Truncate(time.Second)
	}
	return err
}
