package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// checkNetworks is berth admin node check --with. It measures the network paths between the node "with" and the given nodes, or
// all other nodes that answer. The paths are measured one after the other, because they share the link of that node.
func checkNetworks(ctx context.Context, a *cli.App, cl *client.Client, nodes []string, with string) error {
	peer, err := cl.Nodes.Get(ctx, with)
	if err != nil {
		return err
	}
	if len(nodes) == 0 {
		if nodes, err = reachableNodes(ctx, cl); err != nil {
			return err
		}
		nodes = slices.DeleteFunc(nodes, func(name string) bool { return name == peer.Name })
		if len(nodes) == 0 {
			return message.Errorf("network check needs two nodes, but no node other than %s is reachable", peer.Name).
				Advise("To list nodes: `berth admin node ls`")
		}
	}
	var directions []model.PathDirection
	var errs []error
	progress := a.NewProgress()
	for _, node := range nodes {
		progress.Show("checking the network between " + node + " and " + peer.Name)
		result, err := cl.CheckNetwork(ctx, node, peer.ID)
		if err != nil {
			if !slices.ContainsFunc(errs, func(earlier error) bool { return earlier.Error() == err.Error() }) {
				errs = append(errs, err)
			}
			continue
		}
		directions = append(directions, result.Directions...)
		if slices.ContainsFunc(result.Directions, func(d model.PathDirection) bool { return d.Failure != "" }) {
			errs = append(errs, fmt.Errorf("network check failed: gangs can't run across %s and %s", result.Directions[0].From, peer.Name))
		}
	}
	progress.Clear()
	if len(directions) > 0 {
		errs = append(errs, output.PrintList(a.Printer, pathView(), directions))
	}
	return errors.Join(errs...)
}

func pathView() output.View[model.PathDirection] {
	return output.View[model.PathDirection]{
		Name: func(d *model.PathDirection) string { return d.From + " " + d.To },
		Columns: []output.Column[model.PathDirection]{
			{Title: "FROM", Cell: func(d *model.PathDirection) string { return d.From }},
			{Title: "TO", Cell: func(d *model.PathDirection) string { return d.To }},
			{Title: "INTERFACE", Cell: func(d *model.PathDirection) string { return d.FromInterface.String() }},
			{Title: "RESULT", Cell: func(d *model.PathDirection) string {
				if d.Failure != "" {
					return "failed"
				}
				return "ok"
			}},
			{Title: "BANDWIDTH", Cell: func(d *model.PathDirection) string {
				if d.BitsPerSecond == 0 {
					return ""
				}
				return words.BitRate(d.BitsPerSecond)
			}},
			{Title: "ROUND TRIP", Cell: func(d *model.PathDirection) string {
				if d.RoundTripMicros == 0 {
					return ""
				}
				return fmt.Sprintf("%.2f ms", float64(d.RoundTripMicros)/1000)
			}},
			{Title: "MESSAGE", HasAdvice: true, Cell: func(d *model.PathDirection) string {
				if d.Failure != "" {
					return d.Failure
				}
				return fmt.Sprintf("full-size packets delivered on UDP port %d", d.Port)
			}},
		},
	}
}
