package admin

import (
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
		Short: "Change a reservation's time, GPU count or holder",
		Long: `Change an upcoming or active reservation (cluster admins only). It keeps the same GPUs
where possible. If the change is rejected, the reservation stays as it was.

--from by itself shifts both the start and the end. --for is measured from the start.
--for-workspace without --for-user reserves the GPUs for all members.

For time formats, see berth admin reservation create --help-all`,
		Example: `  berth admin reservation set lab-1 --until 18:00
  berth admin reservation set thesis --gpus 4 --for-user bob`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			existing, err := cl.Reservations.Get(c.Context(), args[0])
			if err != nil {
				return err
			}

			if err := cli.RejectBoth(c, "for", "until"); err != nil {
				return err
			}
			if err := period.applyTo(&change, existing, time.Now()); err != nil {
				return err
			}
			if err := cli.RequireChange(c, change); err != nil {
				return err
			}

			// --for-workspace without --for-user reserves the GPUs for all members, so clear the previous user.
			if change.Workspace != "" && change.User == nil {
				change.User = new("")
			}

			// On a terminal, reserve may call update twice: first as a dry run, to preview the change.
			update := func(dryRun bool) (*model.Reservation, error) {
				const anyVersion = 0 // don't require the reservation to be unchanged since we read it
				change.DryRun = dryRun
				return cl.Reservations.Update(c.Context(), existing.ID, change, anyVersion)
			}
			return reserve(a, cli.NewNameResolver(c.Context(), cl), change.DryRun, update)
		}),
	}

	period.addTo(c, "") // --from has no default, so the start changes only on request
	f := c.Flags()
	f.Var(quantity.NumberFlag(&change.GPUCount, ""), "gpus", "number of GPUs")
	f.Var(quantity.TextFlag(&change.User), "for-user", "`user` to reserve for")
	f.StringVar(&change.Workspace, "for-workspace", "", "`workspace` to reserve for")
	f.BoolVar(&change.DryRun, "dry-run", false, "preview the GPUs and conflicting runs without changing anything")
	return a.WithYesFlag(c)
}

// applyTo writes a reservation's new period to request. A start of "now" is sent as StartsNow rather than as a time,
// so that the cluster uses its own clock.
func (f *periodFlags) applyTo(
	request *model.UpdateReservationRequest, existing *model.Reservation, now time.Time,
) error {
	from, until, seconds, err := f.parse(now, existing.From)
	if err != nil {
		return err
	}

	request.Until = until
	request.DurationSeconds = seconds

	startGiven := f.from != ""
	request.StartsNow = startGiven && from.Equal(now)
	if startGiven && !request.StartsNow {
		request.From = from.Truncate(time.Second)
	}
	return nil
}
