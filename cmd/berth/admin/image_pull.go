package admin

import (
	"context"
	"errors"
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

func imagePullCommand(a *cli.App) *cobra.Command {
	var nodes []string
	c := &cobra.Command{
		Use:   "pull REFERENCE",
		Short: "Pull an image to nodes ahead of time",
		Long: `Pull an image ahead of time, so instances and jobs don't have to wait for it.

Nodes share the download, so the image is usually fetched from the registry only once. Imported images are
copied from a node that has them. An interrupted pull resumes where it left off.

An image pulled by a cluster admin is protected from cleanup until its first use, for up
to 7 days.`,
		Example: `  berth image pull ghcr.io/team/train:v3
  berth image pull pytorch/pytorch --node gpu-1 --node gpu-2`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			return pullImage(c.Context(), a, cl, model.PullImageRequest{Reference: args[0], Nodes: nodes})
		}),
	}
	c.Flags().StringSliceVar(&nodes, "node", nil, "node to pull to (repeatable; default: all schedulable nodes)")
	return c
}

// pullImage pulls an image and prints which nodes got it. Meanwhile, it shows a progress bar on a terminal, or else a
// line for every ten percent.
func pullImage(ctx context.Context, a *cli.App, cl *client.Client, r model.PullImageRequest) error {
	p := a.NewProgress()
	progress := pullProgress{}
	tenth := int64(-1)
	var done []importedImage
	_, err := cl.PullImage(ctx, r, func(e model.NodePullEvent) {
		if progress[e.Node] = e; e.Image != nil {
			done = append(done, importedImage{*e.Image, e.Node})
		}

		switch percent, detail := progress.describe(); {
		case e.Progress == nil:
		case p.IsLive:
			p.Show(fmt.Sprintf("%s %d%% %s, %s", output.Bar(int(percent)), percent, r.Reference, detail))
		case percent/10 != tenth:
			p.Show(fmt.Sprintf("%s %d%%, %s", r.Reference, percent, detail))
			tenth = percent / 10
		}
	})

	p.Clear()
	if len(done) == 0 {
		return err
	}

	slices.SortFunc(done, func(x, y importedImage) int { return strings.Compare(x.Node, y.Node) })
	if !a.IsMachineReadable() { // the image is the same on all nodes
		names := output.Map(done, func(i importedImage) string { return i.Node })
		done = done[:1]
		done[0].Reference, done[0].Node = r.Reference, strings.Join(names, ", ")
	}
	return errors.Join(err, printStored(a, done, "pulled"))
}

// pullProgress holds the latest event from each node, keyed by node name.
type pullProgress map[string]model.NodePullEvent

// describe returns the average progress over all nodes. The detail shows bytes and layers if there is only one node,
// and otherwise how many nodes have finished.
func (p pullProgress) describe() (percent int64, detail string) {
	finished := 0
	for _, e := range p {
		switch now := e.Progress; {
		case now == nil:
			percent = percent + 100
			finished = finished + 1
		case now.Unpacking:
			percent = percent + 100
			detail = "unpacking"
		default:
			percent += 100 * min(now.DoneBytes, now.TotalBytes) / max(now.TotalBytes, 1)
			detail = fmt.Sprintf("%s of %s, %d of %d layers", words.Bytes(now.DoneBytes), words.Bytes(now.TotalBytes), now.LayersDone, now.Layers)
		}
	}

	if len(p) > 1 {
		detail = fmt.Sprintf("%d of %d nodes done", finished, len(p))
	}
	return percent / int64(len(p)), detail
}
