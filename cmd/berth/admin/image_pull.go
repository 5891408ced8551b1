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
	"berth/model/oci"
)

func imagePullCommand(a *cli.App) *cobra.Command {
	var node string
	c := &cobra.Command{
		Use:   "pull REFERENCE",
		Short: "Pull an image to a node",
		Long: `Pulls an image from its registry to a node, with the login saved by berth admin registry
login. Instances pull their images themselves; pulling beforehand makes the first
start faster. An interrupted pull continues where it stopped.`,
		Example: `  berth image pull quay.io/jupyter/minimal-notebook
  berth image pull registry.lab:5000/team/train:v3 --node gpu-1`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			image, err := pullImage(c.Context(), a, cl, model.PullImageRequest{Reference: args[0], Node: node})
			if err != nil {
				return err
			}
			return a.PrintResult(image, image.Reference, "image %s pulled (%s, %s)", image.Reference, image.Digest, words.Bytes(image.Size))
		}),
	}
	c.Flags().StringVar(&node, "node", "", "target node (default: the daemon's node)")
	return c
}

// pullImage shows a progress bar on a terminal, and elsewhere a line for each ten percent.
func pullImage(ctx context.Context, a *cli.App, cl *client.Client, r model.PullImageRequest) (*model.NodeImage, error) {
	p := output.NewProgress(a.Stderr)
	defer p.Clear()
	tenth := int64(-1)
	return cl.PullImage(ctx, r, func(now oci.PullProgress) {
		done := downloadedPercent(&now)
		rest := fmt.Sprintf("%s of %s, %d of %d layers", words.Bytes(now.DoneBytes), words.Bytes(now.TotalBytes), now.LayersDone, now.Layers)
		if now.Unpacking {
			done, rest = 100, "unpacking"
		}
		switch {
		case p.IsLive:
			p.Show(fmt.Sprintf("%s %d %% %s, %s", output.Bar(int(done)), done, r.Reference, rest))
		case done/10 != tenth || now.Unpacking:
			p.Show(fmt.Sprintf("%s %d %%, %s", r.Reference, done, rest))
		}
		tenth = done / 10
	})
}

// downloadedPercent returns 0 while the size of the image is unknown.
func downloadedPercent(p *oci.PullProgress) int64 {
	return 100 * min(p.DoneBytes, p.TotalBytes) / max(p.TotalBytes, 1)
}

func imagePrefetchCommand(a *cli.App) *cobra.Command {
	var nodes []string
	c := &cobra.Command{
		Use:   "prefetch REFERENCE",
		Short: "Get an image onto nodes before instances need it",
		Long: `Gets an image onto all nodes that accept runs, or onto the nodes of --node, so that
instances start there without waiting for the image. The nodes copy the image from
each other: the registry sends it about once. An imported image is copied from the
node that has it.

An image that a cluster admin has prefetched isn't removed to free space before a run
has used it, for at most 7 days.`,
		Example: `  berth image prefetch ghcr.io/team/train:v3
  berth image prefetch pytorch/pytorch --node gpu-1 --node gpu-2`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			return prefetchImage(c.Context(), a, cl, model.PrefetchImageRequest{Reference: args[0], Nodes: nodes})
		}),
	}
	c.Flags().StringSliceVar(&nodes, "node", nil, "target node; can be repeated (default: all nodes that accept runs)")
	return c
}

// prefetchImage prints which nodes have the image. The errors of all nodes are returned together.
func prefetchImage(ctx context.Context, a *cli.App, cl *client.Client, r model.PrefetchImageRequest) error {
	p := output.NewProgress(a.Stderr)
	progress := prefetchProgress{}
	var done []importedImage
	var errs []error
	err := cl.PrefetchImage(ctx, r, func(e model.PrefetchEvent) {
		switch {
		case e.Error != nil:
			errs = append(errs, fmt.Errorf("node %s: %w", e.Node, e.Error))
		case e.Image != nil:
			done = append(done, importedImage{*e.Image, e.Node})
		}
		progress[e.Node] = e
		if p.IsLive {
			p.Show(progress.describe(r.Reference))
		}
	})
	p.Clear()
	slices.SortFunc(done, func(x, y importedImage) int { return strings.Compare(x.Node, y.Node) })
	slices.SortFunc(errs, func(x, y error) int { return strings.Compare(x.Error(), y.Error()) })
	if len(done) > 0 && !a.IsMachineReadable() { // the image is the same on all nodes
		names := output.Map(done, func(i importedImage) string { return i.Node })
		done = done[:1]
		done[0].Reference, done[0].Node = r.Reference, strings.Join(names, ", ")
	}
	if len(done) > 0 {
		errs = append(errs, printStored(a, done, "ready"))
	}
	return errors.Join(append(errs, err)...)
}

// prefetchProgress has the latest progress of each node.
type prefetchProgress map[string]model.PrefetchEvent

func (p prefetchProgress) describe(reference string) string {
	var percent int64
	complete := 0
	for _, e := range p {
		switch {
		case e.Image != nil || e.Error != nil:
			complete++
			percent += 100
		case e.Progress != nil:
			percent += downloadedPercent(e.Progress)
		}
	}
	percent /= int64(max(len(p), 1))
	return fmt.Sprintf("%s %d %%, %d of %d nodes complete: %s", output.Bar(int(percent)), percent, complete, len(p), reference)
}
