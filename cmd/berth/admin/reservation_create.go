package admin

import (
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/words"
	"berth/model"
)

// reserveFlags holds the flags of "berth admin reservation create".
type reserveFlags struct {
	request model.CreateReservationRequest
	periodFlags
}

// periodFlags holds the flags that set when a reservation starts and ends.
type periodFlags struct {
	from, until string
	length      *time.Duration // the value of --for, or nil if it wasn't given
}

// addTo adds the flags to c. defaultStart is the default value of --from.
func (f *periodFlags) addTo(c *cobra.Command, defaultStart string) {
	c.Flags().StringVar(&f.from, "from", defaultStart, "start `time`, e.g. \"Thu 9:00\"")
	c.Flags().StringVar(&f.until, "until", "", "end `time`, e.g. 18:00")
	c.Flags().Var(quantity.DurationFlag(&f.length), "for", "reservation length, e.g. 4h or 2d")
}

// parse returns the period that the flags describe. from is the value of --from, or defaultStart if that's empty. At
// most one of the other results is nonzero: until if --until was given, or seconds if --for was.
func (f *periodFlags) parse(now, defaultStart time.Time) (from, until time.Time, seconds int64, err error) {
	from = defaultStart
	if f.from != "" {
		from, err = quantity.ParseMoment(f.from, now, now)
		if err != nil {
			return from, until, 0, cli.Usagef("--from: %v", err)
		}
	}

	switch {
	case f.until != "":
		// A time such as 18:00 means its next occurrence after the start, or after now if the start has passed.
		after := from
		if now.After(from) {
			after = now
		}
		until, err = quantity.ParseMoment(f.until, now, after)
		if err != nil {
			return from, until, 0, cli.Usagef("--until: %v", err)
		}
	case f.length != nil:
		if *f.length < time.Second || *f.length > model.MaxReservationPeriod {
			longest := words.Duration(model.MaxReservationPeriod)
			return from, until, 0, cli.Usagef("--for must be between 1s and %s", longest)
		}
		seconds = int64(f.length.Seconds())
	}
	return from, until, seconds, nil
}

func reservationCreateCommand(a *cli.App) *cobra.Command {
	var flags reserveFlags
	c := &cobra.Command{
		Use:   "create GPUS",
		Short: "Reserve GPUs for a user or workspace",
		Long: `Reserve GPUs, plus a proportional amount of CPU and memory (cluster admins only). GPUS is
a count with an optional type, e.g. 8 or 8xH100.

berth picks GPUs on a single node if it can, and interrupts as little work as possible.

Others can use the GPUs until the reservation starts. Runs still on them get a warning, then are
stopped and requeued. A job with --max-duration starts on these GPUs only if it can finish in
time or run for at least 12 hours.

The holder starts runs as usual. Those runs continue after the reservation ends.

Times are local (TZ) unless you append UTC or an offset. Examples: now, +2h, 9:00,
"tomorrow 9:00", "Thu 9:00", "2026-12-31 9:00". A weekday or time of day means its next
occurrence. For --until, that's the next one after the start.`,
		Example: `  berth admin reservation create 8xH100 --from "Thu 9:00" --for 4h --for-user anna
  berth admin reservation create 12 --from "2027-01-11 14:00" --until 16:00 --for-workspace course --name lab-1
  berth admin reservation create 2 --from now --for 30m --for-user anna --dry-run`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := flags.setGPUs(args[0]); err != nil {
				return err
			}
			if err := cli.RejectBoth(c, "for", "until"); err != nil {
				return err
			}
			if err := flags.setPeriod(time.Now()); err != nil {
				return err
			}

			create := func(dryRun bool) (*model.Reservation, error) {
				flags.request.DryRun = dryRun
				return cl.Reservations.Create(c.Context(), flags.request)
			}
			return reserve(a, cli.NewNameResolver(c.Context(), cl), flags.request.DryRun, create)
		}),
	}

	f := c.Flags()
	r := &flags.request
	flags.addTo(c, "now")
	f.StringVar(&r.User, "for-user", "", "`user` to reserve for (default: you, or everyone in --for-workspace)")
	f.StringVar(&r.Workspace, "for-workspace", "", "`workspace` to reserve for")
	f.StringVar(&r.Name, "name", "", "reservation name, visible to all users (default: res-NUMBER)")
	f.StringVar(&r.Node, "node", "", "reserve GPUs on this node")
	f.BoolVar(&r.DryRun, "dry-run", false, "preview the GPUs and conflicting runs without reserving anything")
	return a.WithYesFlag(c)
}

// gpusPattern matches a GPU count with an optional type, such as "8" or "8xH100".
var gpusPattern = regexp.MustCompile(`^(\d{1,6})(?: ?[xX×*] ?(\S.*))?$`)

// setGPUs parses the GPUS argument into the request.
func (f *reserveFlags) setGPUs(text string) (err error) {
	m := gpusPattern.FindStringSubmatch(text)
	if m == nil {
		return cli.Usagef("invalid GPU count %q", text).Advise("Use a number with an optional type, e.g. 8 or 8xH100")
	}

	f.request.GPUType = m[2]
	f.request.GPUCount, err = strconv.Atoi(m[1])
	return err
}

// setPeriod sets the request's start and end. A start of "now" is left unset, so that the cluster uses its own clock,
// which may differ from ours.
func (f *reserveFlags) setPeriod(now time.Time) error {
	from, until, seconds, err := f.parse(now, now)
	if err != nil {
		return err
	}
	if until.IsZero() && seconds == 0 {
		return cli.Usagef("reservation needs an end time").
			Advise("Add --for or --until, e.g. --for 4h or --until 18:00")
	}

	if !from.Equal(now) {
		f.request.From = from.Truncate(time.Second)
	}
	f.request.Until = until
	f.request.DurationSeconds = seconds
	return nil
}

// reserve calls send to create or change a reservation, and prints the result. On a terminal, it first does a dry run
// and asks for confirmation if any runs would be stopped.
func reserve(a *cli.App, n *cli.NameResolver, dryRun bool, send func(dryRun bool) (*model.Reservation, error)) error {
	if !dryRun && !a.Yes && a.IsInteractive() {
		preview, err := send(true) // dry run
		if err != nil {
			return err
		}
		if len(preview.InTheWay) > 0 {
			effects := describeBlockingRuns(n, preview)
			err := a.ConfirmEffects(effects, "Reserve %s from %s?",
				reservedGPUsText(n, preview), localMoment(preview.From))
			if err != nil {
				return err
			}
		}
	}

	r, err := send(dryRun)
	if err != nil {
		return err
	}

	head := "reservation " + r.Name
	if dryRun {
		head = "dry run (nothing reserved)"
	}
	err = a.PrintResult(r, r.Name, "%s: %s for %s", head, reservedGPUsText(n, r), reservationHolderText(n, r))
	if err != nil {
		return err
	}
	if !a.IsForPeople() {
		return nil
	}

	a.PrintLine("Starts: %s (%s)", localMoment(r.From), output.Remaining(r.From))
	a.PrintLine("Ends:   %s (after %s)", localMoment(r.Until), words.Duration(r.Until.Sub(r.From)))
	for _, line := range describeBlockingRuns(n, r) {
		a.PrintLine("%s", line)
	}

	if r.Note != "" {
		a.PrintLine("%s", r.Note)
	}
	if !r.IsActive {
		a.PrintLine("Others can use these GPUs until the reservation starts. Their runs are then stopped and requeued.")
	}
	return nil
}

// describeBlockingRuns returns a line for each run that will be stopped to free the reserved GPUs.
func describeBlockingRuns(n *cli.NameResolver, r *model.Reservation) []string {
	return output.Map(r.InTheWay, func(run model.RunInTheWay) string {
		return fmt.Sprintf("blocking run %s (%s, workspace %s) will be stopped and requeued by %s",
			run.Name, run.User, n.Workspace(run.Workspace), words.Time(run.EndsAt))
	})
}

func localMoment(at time.Time) string { return quantity.FormatMoment(at, time.Local) }
