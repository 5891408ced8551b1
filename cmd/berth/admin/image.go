package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/model"
	"berth/runtime/oci"
)

func ImageCommand(a *cli.App) *cobra.Command {
	return a.Group("image", "Manage container images on nodes", []string{"images", "img"}, imageReferences, imageListCommand(a), imagePullCommand(a), imagePrefetchCommand(a), imageImportCommand(a), imageRemoveCommand(a))
}

// shortDigest returns the beginning of a digest, which is enough to tell images apart.
func shortDigest(digest string) string { return digest[:min(len(digest), len("sha256:")+12)] }

// imageOwner returns who may use an image, as WORKSPACE or WORKSPACE/USER; empty: everybody.
func imageOwner(n *cli.NameResolver, i *model.ImageOnNode) string {
	owner := n.Workspace(i.Workspace)
	if i.Owner != "" {
		owner += "/" + i.Owner
	}
	return owner
}

func imageView(n *cli.NameResolver) output.View[model.ImageOnNode] {
	return output.View[model.ImageOnNode]{
		ID: func(i *model.ImageOnNode) string { return i.Node + " " + i.Reference },
		Columns: []output.Column[model.ImageOnNode]{
			{Title: "REFERENCE", Cell: func(i *model.ImageOnNode) string { return i.Reference }},
			{Title: "OWNER", Cell: func(i *model.ImageOnNode) string { return imageOwner(n, i) }},
			{Title: "NODE", Cell: func(i *model.ImageOnNode) string { return i.NodeName }},
			{Title: "SIZE", Cell: func(i *model.ImageOnNode) string { return quantity.FormatBytes(i.Size) }},
			{Title: "DIGEST", Cell: func(i *model.ImageOnNode) string { return shortDigest(i.Digest) }},
			{Title: "WHOLE DIGEST", Wide: true, Cell: func(i *model.ImageOnNode) string { return i.Digest }},
		},
	}
}

func imageListCommand(a *cli.App) *cobra.Command {
	var o client.ListOptions
	c := cli.ListCommand(a, cobra.Command{
		Short: "List images, with a row for each node that has the image",
		Example: `  berth image ls
  berth image ls --node gpu-1`,
	}, cli.Images.Where(&o), imageView)
	c.Flags().StringVar(&o.Node, "node", "", "only images on this node")
	return c
}

func imageImportCommand(a *cli.App) *cobra.Command {
	var o client.ImportOptions
	var nodes []string
	c := &cobra.Command{
		Use:   "import FILE",
		Short: "Import an image archive to one or more nodes",
		Long: `Imports the images of an archive to a node, or to several nodes one after another.
docker save, podman save and skopeo write such archives, which may be compressed with
gzip, zstd or xz. The file - is standard input, which works for one node only. Use this
for hosts that can't reach a registry.

Everybody can use the images of a cluster admin. Images of an admin of a workspace
count only in this workspace, and images of a member only in the member's instances.`,
		Example: `  docker save demo | berth image import -
  berth image import demo.tar.zst
  berth image import demo.tar --name demo:latest --node gpu-1
  berth image import demo.tar --nodes all
  skopeo copy docker://debian:12 oci-archive:/dev/stdout | berth image import - --name debian:12`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if args[0] == "-" && len(nodes) > 0 {
				return cli.Usagef("standard input can be imported to one node only: write the archive to a file, or use --node")
			}
			if len(nodes) == 0 {
				nodes = []string{o.Node}
			}
			return importToNodes(c.Context(), a, cl, args[0], nodes, o)
		}),
	}
	c.Flags().StringVar(&o.Node, "node", "", "target node (default: the daemon's host)")
	c.Flags().StringSliceVar(&nodes, "nodes", nil, "target nodes, separated by commas, or all")
	c.MarkFlagsMutuallyExclusive("node", "nodes")
	c.Flags().StringVar(&o.Name, "name", "", "reference of the image (default: the reference in the archive)")
	return c
}

// importedImage is an image that was imported to a node.
type importedImage struct {
	model.NodeImage
	Node string `json:"node,omitempty"` // empty for the daemon's host
}

// importToNodes imports an archive to one node after another. An error of one node doesn't stop the
// import to the next nodes.
func importToNodes(ctx context.Context, a *cli.App, cl *client.Client, file string, nodes []string, o client.ImportOptions) error {
	if slices.Equal(nodes, []string{"all"}) {
		var err error
		if nodes, err = cli.NodeNames(ctx, cl); err != nil {
			return err
		}
	}
	var done []importedImage
	var errs []error
	for _, o.Node = range nodes {
		images, err := sendArchive(ctx, a, cl, file, o)
		if err != nil && len(nodes) > 1 {
			err = fmt.Errorf("node %s: %w", o.Node, err)
		}
		errs = append(errs, err)
		for _, i := range images {
			done = append(done, importedImage{i, o.Node})
		}
	}
	if len(done) > 0 {
		errs = append(errs, printStored(a, done, "imported"))
	}
	return errors.Join(errs...)
}

// openArchive opens a file and returns its size. For standard input the size is 0.
func openArchive(a *cli.App, file string) (io.ReadCloser, int64, error) {
	if file == "-" {
		return io.NopCloser(a.Stdin), 0, nil
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, 0, fmt.Errorf("read the archive: %w", err)
	}
	info, err := f.Stat()
	if err == nil && info.IsDir() {
		err = fmt.Errorf("%s is a directory: give a file that docker save or podman save has written", file)
	}
	if err != nil {
		f.Close()
		return nil, 0, err
	}
	return f, info.Size(), nil
}

func sendArchive(ctx context.Context, a *cli.App, cl *client.Client, file string, o client.ImportOptions) ([]model.NodeImage, error) {
	archive, size, err := openArchive(a, file)
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	p := output.NewProgress(a.Stderr)
	defer p.Clear()
	if !p.IsLive {
		return cl.ImportImage(ctx, archive, o, nil)
	}
	next := int64(0) // number of sent bytes at which the display is updated again
	return cl.ImportImage(ctx, archive, o, func(sent int64) {
		switch {
		case sent < next && sent != size:
			return
		case size > 0:
			p.Show(fmt.Sprintf("sent %s of %s (%d %%)", quantity.FormatBytes(sent), quantity.FormatBytes(size), 100*sent/size))
		default:
			p.Show("sent " + quantity.FormatBytes(sent))
		}
		next = sent + output.ProgressStep
	})
}

// printStored prints a line for each image, such as "image demo:1 imported on gpu-1". how is the word "imported" there.
func printStored(a *cli.App, images []importedImage, how string) error {
	switch {
	case a.IsMachineReadable():
		return a.WriteDocument(images)
	case a.Format == "name":
		for _, i := range images {
			a.PrintLine("%s", i.Reference)
		}
	default:
		for _, i := range images {
			where := ""
			if i.Node != "" {
				where = " on " + i.Node
			}
			a.PrintLine("image %s %s%s (%s, %s)", i.Reference, how, where, i.Digest, quantity.FormatBytes(i.Size))
		}
	}
	return nil
}

func imageRemoveCommand(a *cli.App) *cobra.Command {
	var node, owner string
	c := &cobra.Command{
		Use:     "rm REFERENCE...",
		Short:   "Remove images from a node; running containers aren't affected",
		Example: `  berth image rm demo:latest --node gpu-1`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			return a.ForEach(c.Context(), args, "image %s removed", func(reference string) error {
				return cl.RemoveImage(c.Context(), reference, node, owner)
			})
		}),
	}
	c.Flags().StringVar(&node, "node", "", "node with the image (default: the daemon's host)")
	c.Flags().StringVar(&owner, "owner", "", "user to whom the image belongs (default: you, then the workspace)")
	return c
}

var imageReferences = cli.Images.All().Names(func(i *model.ImageOnNode) string { return i.Reference })

func imagePullCommand(a *cli.App) *cobra.Command {
	var node string
	c := &cobra.Command{
		Use:   "pull REFERENCE",
		Short: "Pull an image to a node",
		Long: `Pulls an image from its registry to a node, with the login saved by berth registry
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
			return a.PrintResult(image, image.Reference, "image %s pulled (%s, %s)", image.Reference, image.Digest, quantity.FormatBytes(image.Size))
		}),
	}
	c.Flags().StringVar(&node, "node", "", "target node (default: the daemon's host)")
	return c
}

// pullImage shows a progress bar on a terminal, and elsewhere a line for each ten percent.
func pullImage(ctx context.Context, a *cli.App, cl *client.Client, r model.PullImageRequest) (*model.NodeImage, error) {
	p := output.NewProgress(a.Stderr)
	defer p.Clear()
	tenth := int64(-1)
	return cl.PullImage(ctx, r, func(now oci.PullProgress) {
		done := downloadedPercent(&now)
		rest := fmt.Sprintf("%s of %s, %d of %d layers", quantity.FormatBytes(now.DoneBytes), quantity.FormatBytes(now.TotalBytes), now.LayersDone, now.Layers)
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
			errs = append(errs, nameNode(e.Node, e.Error))
		case e.Image != nil:
			done = append(done, importedImage{*e.Image, e.Node})
		}
		if progress[e.Node] = e; p.IsLive {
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

// nameNode adds the name of a node to an error that doesn't begin with the name.
func nameNode(node string, err error) error {
	if strings.HasPrefix(err.Error(), "node "+node+" ") {
		return err
	}
	return fmt.Errorf("node %s: %w", node, err)
}

// prefetchProgress has the latest progress of each node.
type prefetchProgress map[string]model.PrefetchEvent

func (p prefetchProgress) describe(reference string) string {
	var percent int64
	complete := 0
	for _, e := range p {
		switch {
		case e.Image != nil || e.Error != nil:
			complete, percent = complete+1, percent+100
		case e.Progress != nil:
			percent += downloadedPercent(e.Progress)
		}
	}
	percent /= int64(max(len(p), 1))
	return fmt.Sprintf("%s %d %%, %d of %d nodes complete: %s", output.Bar(int(percent)), percent, complete, len(p), reference)
}
