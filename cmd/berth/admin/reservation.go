package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// ReservationCommand returns the "berth admin reservation" command group. A reservation sets GPUs aside for a period of
// time for its holder, which is a user or a whole workspace.
func ReservationCommand(a *cli.App) *cobra.Command {
	fetchByStart := func(ctx context.Context, cl *client.Client) ([]model.Reservation, error) {
		reservations, err := cli.Reservations.All()(ctx, cl)
		if err != nil {
			return nil, err
		}
		slices.SortStableFunc(reservations, func(x, y model.Reservation) int { return x.From.Compare(y.From) })
		return reservations, nil
	}
	list := cli.ListCommand(a, cobra.Command{
		Short:   "List active and upcoming reservations",
		Example: `  berth admin reservation ls`,
	}, fetchByStart, reservationView)

	get := cli.GetCommand(a, cobra.Command{
		Use:     "get NAME",
		Short:   "Show a reservation's GPUs and the runs blocking it",
		Example: `  berth admin reservation get lab-1`,
	}, cli.Reservations.Get, reservationView)

	remove := cli.DeleteCommand(a, cobra.Command{
		Use:   "rm NAME...",
		Short: "Cancel reservations",
		Long: `Cancel reservations and release their GPUs. The holder's active runs continue.

You must be the holder, an owner or admin of the holder's workspace, or a cluster admin.`,
		Example: `  berth admin reservation rm lab-1`,
	}, cli.Reservations, "reservation %s deleted")

	names := cli.Reservations.All().Names(func(r *model.Reservation) string { return r.Name })
	return a.Group("reservation", "Manage GPU reservations", []string{"reservations"}, names,
		list, get, reservationCreateCommand(a), reservationSetCommand(a), remove)
}

// reservationHolderText names the holder of a reservation, which is a user or a whole workspace.
func reservationHolderText(n *cli.NameResolver, r *model.Reservation) string {
	switch {
	case r.Workspace == "": // hidden from the caller
		return "another workspace"
	case r.User == "":
		return "workspace " + n.Workspace(r.Workspace)
	}
	return r.User + " in workspace " + n.Workspace(r.Workspace)
}

// reservedGPUsText describes the reserved GPUs, as in "8 H100 on gpu-1 and 4 H100 on gpu-2".
func reservedGPUsText(n *cli.NameResolver, r *model.Reservation) string {
	if len(r.Nodes) == 0 {
		return "none"
	}

	perNode := output.Map(r.Nodes, func(h model.ReservedHost) string {
		if r.GPUType == "" {
			return words.Count(len(h.GPUs), "GPU") + " on " + n.Node(h.Node)
		}
		return fmt.Sprintf("%d %s on %s", len(h.GPUs), r.GPUType, n.Node(h.Node))
	})
	return strings.Join(perNode, " and ")
}

func reservationStatus(r *model.Reservation) string {
	status := "upcoming"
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
			{Title: "HOLDER", Cell: func(r *model.Reservation) string {
				return cmp.Or(r.User, reservationHolderText(n, r))
			}},
			{Title: "GPUS", Cell: func(r *model.Reservation) string { return reservedGPUsText(n, r) }},
			{Title: "STARTS", Cell: func(r *model.Reservation) string { return output.Relative(r.From) }},
			{Title: "ENDS", Cell: func(r *model.Reservation) string { return output.Relative(r.Until) }},
			{Title: "STARTS AT", Wide: true, Cell: func(r *model.Reservation) string { return words.Time(r.From) }},
			{Title: "ENDS AT", Wide: true, Cell: func(r *model.Reservation) string { return words.Time(r.Until) }},
			{
				Title: "WORKSPACE",
				Wide:  true,
				Cell:  func(r *model.Reservation) string { return n.Workspace(r.Workspace) },
			},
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
		{Label: "Holder", Text: reservationHolderText(n, r)},
		{Label: "Starts", Text: output.Time(r.From)},
		{Label: "Ends", Text: output.Time(r.Until)},
		{Label: "Reserved", Rows: output.Map(r.Nodes, func(h model.ReservedHost) []string {
			var indexes []string
			for _, d := range n.NodeDevices(h.Node) {
				if slices.Contains(h.GPUs, d.UUID) {
					indexes = append(indexes, n.DeviceIndex(&d))
				}
			}
			gpus := "GPU " + strings.Join(indexes, ", ")
			return []string{n.Node(h.Node), gpus, words.Cores(h.CPUMilli), words.Size(h.MemoryMiB) + " memory"}
		})},
		{Label: "Blocking runs", Rows: output.Map(r.InTheWay, func(run model.RunInTheWay) []string {
			return []string{run.Name, run.User, n.Workspace(run.Workspace), "stops " + output.Remaining(run.EndsAt)}
		})},
		{Label: "Created by", Text: r.CreatedBy},
		{Label: "Created", Text: output.Time(r.CreatedAt)},
	}
}
