package admin

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/words"
	"berth/model"
)

// reserveFlags are the flags of berth reserve.
type reserveFlags struct {
	request     model.CreateReservationRequest
	from, until string
	length      *time.Duration
}

func ReserveCommand(a *cli.App) *cobra.Command {
	var flags reserveFlags
	c := &cobra.Command{
		Use:   "reserve GPUS",
		Short: "Reserve GPUs for a person or a workspace, for a period",
		Long: `Reserves GPUs, with their part of the cores and memory of the host. Only cluster admins may
reserve. GPUS is a number, or a number and a type, such as 8xH100. The GPUs are on one
host if possible, and are chosen so that few runs have to stop.

From now on, runs of others start on these GPUs only if they end before the reservation.
Runs that are already in the way get a warning now, and are stopped at the start; jobs go
back to the queue. The holder starts runs as usual, and they go on after the end.

Times are in your time zone (TZ): now, +2h, 9:00, "tomorrow 9:00", "Thu 9:00",
"2026-12-31 9:00", also with UTC or an offset at the end. A weekday or a time of day means
the next such time; for --until, the next after the start.`,
		Example: `  berth reserve 8xH100 --from "Thu 9:00" --for 4h --for-user anna
  berth reserve 12 --from "2027-01-11 14:00" --until 16:00 --for-workspace course --name lab-1
  berth reserve 2 --from now --for 30m --for-user anna --dry-run`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := cmp.Or(flags.setGPUs(args[0]), cli.RejectBoth(c, "for", "until"), flags.setPeriod(time.Now())); err != nil {
				return err
			}
			return reserve(c.Context(), a, cl, flags.request)
		}),
	}
	f, r := c.Flags(), &flags.request
	f.StringVar(&flags.from, "from", "now", "the `time` of the start")
	f.StringVar(&flags.until, "until", "", "the `time` of the end")
	f.Var(quantity.DurationFlag(&flags.length), "for", "length of the period, such as 4h or 2d")
	f.StringVar(&r.User, "for-user", "", "the `user` who gets the GPUs (default: you, or all members of --for-workspace)")
	f.StringVar(&r.Workspace, "for-workspace", "", "the `workspace` whose runs get the GPUs")
	f.StringVar(&r.Name, "name", "", "name of the reservation, which all users see (default res-NUMBER)")
	f.StringVar(&r.Node, "node", "", "reserve the GPUs of this node")
	f.BoolVar(&r.DryRun, "dry-run", false, "show the GPUs and the runs in the way, and reserve nothing")
	return a.WithYesFlag(c)
}

var gpusText = regexp.MustCompile(`^(\d{1,6})(?: ?[xX×*] ?(\S.*))?$`)

func (f *reserveFlags) setGPUs(text string) (err error) {
	m := gpusText.FindStringSubmatch(text)
	if m == nil {
		return cli.Usagef("%q is not a number of GPUs such as 8 or 8xH100; berth reservation ls shows the reservations", text)
	}
	f.request.GPUType = m[2]
	f.request.GPUCount, err = strconv.Atoi(m[1])
	return err
}

// setPeriod sets the start and the end of the request. For "now" the start stays unset, because the cluster's clock may differ.
func (f *reserveFlags) setPeriod(now time.Time) error {
	from, err := quantity.ParseMoment(f.from, now, now)
	if err != nil {
		return cli.Usagef("--from: %v", err)
	}
	if !from.Equal(now) {
		f.request.From = from.Truncate(time.Second)
	}
	switch {
	case f.until != "":
		if f.request.Until, err = quantity.ParseMoment(f.until, now, from); err != nil {
			return cli.Usagef("--until: %v", err)
		}
	case f.length == nil || *f.length < time.Second:
		return cli.Usagef("a reservation needs an end: add a length such as --for 4h, or a time such as --until 18:00")
	case *f.length > model.MaxReservationPeriod:
		return cli.Usagef("--for: a reservation lasts at most %s", words.Duration(model.MaxReservationPeriod))
	default:
		f.request.DurationSeconds = int64(f.length.Seconds())
	}
	return nil
}

// reserve makes a reservation. If runs are in the way, reserve first asks for confirmation on a terminal.
func reserve(ctx context.Context, a *cli.App, cl *client.Client, request model.CreateReservationRequest) error {
	n := cli.NewNameResolver(ctx, cl)
	if trial := request; !request.DryRun && !a.Yes && a.IsInteractive() {
		trial.DryRun = true
		r, err := cl.Reservations.Create(ctx, trial)
		if err == nil && len(r.InTheWay) > 0 {
			err = a.ConfirmEffects(describeRunsInTheWay(n, r), "Reserve %s from %s?", reservedText(n, r), localMoment(r.From))
		}
		if err != nil {
			return err
		}
	}
	r, err := cl.Reservations.Create(ctx, request)
	if err != nil {
		return err
	}
	head := "reservation " + r.Name
	if request.DryRun {
		head = "dry run, nothing was reserved"
	}
	if err := a.PrintResult(r, r.Name, "%s: %s for %s", head, reservedText(n, r), reservedForText(n, r)); err != nil ||
		a.IsMachineReadable() || a.Format == "name" {
		return err
	}
	a.PrintLine("from  %s, %s", localMoment(r.From), output.Remaining(r.From))
	a.PrintLine("until %s, after %s", localMoment(r.Until), words.Duration(r.Until.Sub(r.From)))
	for _, line := range describeRunsInTheWay(n, r) {
		a.PrintLine("%s", line)
	}
	if r.Note != "" {
		a.PrintLine("%s", r.Note)
	}
	if !r.IsActive {
		a.PrintLine("until the start, runs of others get these GPUs only with a --max-duration that ends in time")
	}
	return nil
}

func describeRunsInTheWay(n *cli.NameResolver, r *model.Reservation) []string {
	return output.Map(r.InTheWay, func(run model.RunInTheWay) string {
		text := fmt.Sprintf("in the way: %s of %s in workspace %s is stopped by %s", run.Name, run.User, n.Workspace(run.Workspace), words.Time(run.EndsAt))
		if run.Kind == model.KindJob {
			text += ", and goes back to the queue"
		}
		return text
	})
}

func localMoment(at time.Time) string { return quantity.FormatMoment(at, time.Local) }

func reservedForText(n *cli.NameResolver, r *model.Reservation) string {
	switch {
	case r.Workspace == "":
		return "another workspace"
	case r.User == "":
		return "workspace " + n.Workspace(r.Workspace)
	}
	return r.User + " in workspace " + n.Workspace(r.Workspace)
}

// reservedText returns a text such as "8 H100 on gpu-1 and 4 H100 on gpu-2".
func reservedText(n *cli.NameResolver, r *model.Reservation) string {
	return cmp.Or(strings.Join(output.Map(r.Hosts, func(h model.ReservedHost) string {
		if r.GPUType == "" {
			return words.Count(len(h.GPUs), "GPU") + " on " + n.Node(h.Node)
		}
		return fmt.Sprintf("%d %s on %s", len(h.GPUs), r.GPUType, n.Node(h.Node))
	}), " and "), "none")
}

func reservationStatus(r *model.Reservation) string {
	status := "planned"
	if r.IsActive {
		status = "active"
	}
	if r.Problem != "" {
		status += ", incomplete"
	}
	return status
}

func reservationView(n *cli.NameResolver) output.View[model.Reservation] {
	return output.View[model.Reservation]{
		ID: func(r *model.Reservation) string { return r.ID },
		Columns: []output.Column[model.Reservation]{
			{Title: "NAME", Cell: func(r *model.Reservation) string { return r.Name }},
			{Title: "STATUS", Cell: reservationStatus},
			{Title: "FOR", Cell: func(r *model.Reservation) string { return cmp.Or(r.User, reservedForText(n, r)) }},
			{Title: "GPUS", Cell: func(r *model.Reservation) string { return reservedText(n, r) }},
			{Title: "FROM", Cell: func(r *model.Reservation) string { return words.Time(r.From) }},
			{Title: "UNTIL", Cell: func(r *model.Reservation) string { return words.Time(r.Until) }},
			{Title: "WORKSPACE", Wide: true, Cell: func(r *model.Reservation) string { return n.Workspace(r.Workspace) }},
			{Title: "ID", Wide: true, Cell: func(r *model.Reservation) string { return r.ID }},
		},
		Detail: func(r *model.Reservation) []output.Section { return reservationDetail(n, r) },
	}
}

func reservationDetail(n *cli.NameResolver, r *model.Reservation) []output.Section {
	return []output.Section{
		{Label: "Name", Text: r.Name},
		{Label: "ID", Text: r.ID},
		{Label: "Status", Text: reservationStatus(r)},
		{Label: "Problem", Text: r.Problem},
		{Label: "Note", Text: r.Note},
		{Label: "For", Text: reservedForText(n, r)},
		{Label: "From", Text: output.Time(r.From)},
		{Label: "Until", Text: output.Time(r.Until)},
		{Label: "Reserved", Rows: output.Map(r.Hosts, func(h model.ReservedHost) []string {
			var indexes []string
			for _, d := range n.NodeDevices(h.Node) {
				if slices.Contains(h.GPUs, d.UUID) {
					indexes = append(indexes, n.DeviceIndex(&d))
				}
			}
			return []string{n.Node(h.Node), "GPU " + strings.Join(indexes, ", "), words.Cores(h.CPUMilli), words.Size(h.MemoryMiB) + " memory"}
		})},
		{Label: "In the way", Rows: output.Map(r.InTheWay, func(run model.RunInTheWay) []string {
			return []string{run.Name, run.User, n.Workspace(run.Workspace), "stopped by " + words.Time(run.EndsAt)}
		})},
		{Label: "Made by", Text: r.CreatedBy},
		{Label: "Created", Text: output.Time(r.CreatedAt)},
	}
}

func ReservationCommand(a *cli.App) *cobra.Command {
	byStart := func(ctx context.Context, cl *client.Client) ([]model.Reservation, error) {
		all, err := cli.Reservations.All()(ctx, cl)
		slices.SortStableFunc(all, func(x, y model.Reservation) int { return x.From.Compare(y.From) })
		return all, err
	}
	return a.Group("reservation", "Show and delete reservations of GPUs", []string{"reservations"},
		cli.Reservations.All().Names(func(r *model.Reservation) string { return r.Name }),
		cli.ListCommand(a, cobra.Command{
			Short:   "List the reservations that haven't ended, the earliest first",
			Example: `  berth reservation ls`,
		}, byStart, reservationView),
		cli.GetCommand(a, cobra.Command{
			Use:     "get NAME",
			Short:   "Show one reservation, its GPUs, and the runs in its way",
			Example: `  berth reservation get lab-1`,
		}, cli.Reservations.Get, reservationView),
		cli.DeleteCommand(a, cobra.Command{
			Use:   "rm NAME...",
			Short: "Cancel or end reservations",
			Long: `Gives the GPUs of reservations back to everybody. The runs of the holder go on. The user of
a reservation, owners and admins of its workspace, and cluster admins may delete it.`,
			Example: `  berth reservation rm lab-1`,
		}, cli.Reservations, "reservation %s deleted"))
}
