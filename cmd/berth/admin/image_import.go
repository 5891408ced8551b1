package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

func imageImportCommand(a *cli.App) *cobra.Command {
	var o client.ImportOptions
	var nodes []string
	c := &cobra.Command{
		Use:   "import FILE",
		Short: "Import images from a tar archive",
		Long: `Import images from an archive created by docker save, podman save or skopeo. Use this for
nodes that can't reach a registry.

The archive can be compressed with gzip, zstd or xz. Use - to read from stdin (one node only).

Who can use an image depends on who imports it:
  cluster admin    everyone
  workspace admin  everyone in the workspace
  member           only that member`,
		Example: `  docker save demo | berth image import -
  berth image import demo.tar.zst
  berth image import demo.tar --name demo:latest --node gpu-1
  berth image import demo.tar --nodes all
  skopeo copy docker://debian:12 oci-archive:/dev/stdout | berth image import - --name debian:12`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if args[0] == "-" && len(nodes) > 0 {
				return cli.Usagef("can't use --nodes when reading from stdin").
					Advise("Save the archive to a file first, or use --node")
			}
			if len(nodes) == 0 {
				nodes = []string{o.Node} // an empty name means the node that the CLI is connected to
			}
			return importToNodes(c.Context(), a, cl, args[0], nodes, o)
		}),
	}

	c.Flags().StringVar(&o.Node, "node", "", "node to import to (default: the node you're connected to)")
	c.Flags().StringSliceVar(&nodes, "nodes", nil, "comma-separated nodes to import to, or \"all\"")
	c.MarkFlagsMutuallyExclusive("node", "nodes")
	c.Flags().StringVar(&o.Name, "name", "", "image name and tag (default: from the archive)")
	return c
}

// storedImage is an image that was stored on a node by an import, pull or save.
type storedImage struct {
	model.NodeImage

	// Node is the node's name, or empty for the node that the CLI is connected to.
	Node string `json:"node,omitempty"`
}

// importToNodes imports an archive to each node in turn. If one node fails, it continues with the rest.
func importToNodes(
	ctx context.Context, a *cli.App, cl *client.Client, file string, nodes []string, o client.ImportOptions,
) error {
	if slices.Equal(nodes, []string{"all"}) {
		var err error
		nodes, err = cli.NodeNames(ctx, cl)
		if err != nil {
			return err
		}
	}

	if len(nodes) > 1 {
		if err := cli.FindAll(ctx, cl.Nodes, nodes); err != nil {
			return err
		}
	}

	var imported []storedImage
	var errs []error
	for _, node := range nodes {
		o.Node = node
		images, err := sendArchive(ctx, a, cl, file, o)
		if err != nil && len(nodes) > 1 {
			err = fmt.Errorf("node %s: %w", o.Node, err)
		}
		errs = append(errs, err)

		for _, image := range images {
			imported = append(imported, storedImage{NodeImage: image, Node: node})
		}
	}

	if len(imported) > 0 {
		errs = append(errs, printStored(a, imported, "imported"))
	}
	return errors.Join(errs...)
}

// openArchive opens a file, or standard input if file is "-". It also returns the size in bytes, or 0 for standard
// input, whose size isn't known.
func openArchive(a *cli.App, file string) (io.ReadCloser, int64, error) {
	if file == "-" {
		return io.NopCloser(a.Stdin), 0, nil
	}

	f, err := os.Open(a.Env.Path(file))
	if err != nil {
		return nil, 0, fmt.Errorf("read archive: %w", err)
	}

	info, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, 0, err
	}
	if info.IsDir() {
		f.Close()
		return nil, 0, message.Errorf("%s is a directory", file).
			Advise("Use an archive created by docker save or podman save")
	}
	return f, info.Size(), nil
}

// sendArchive uploads an archive to one node, showing progress on a terminal, and returns the images it contained.
func sendArchive(
	ctx context.Context, a *cli.App, cl *client.Client, file string, o client.ImportOptions,
) ([]model.NodeImage, error) {
	archive, size, err := openArchive(a, file)
	if err != nil {
		return nil, err
	}
	defer archive.Close()

	progress := a.NewProgress()
	defer progress.Clear()

	if !progress.IsLive {
		return cl.ImportImage(ctx, archive, o, nil)
	}

	// Redraw the progress line once every ProgressStep bytes, and when the upload completes.
	var nextUpdate int64
	return cl.ImportImage(ctx, archive, o, func(sent int64) {
		if sent < nextUpdate && sent != size {
			return
		}

		if size > 0 {
			progress.Show(fmt.Sprintf("sent %s of %s (%d%%)", words.Bytes(sent), words.Bytes(size), 100*sent/size))
		} else {
			progress.Show("sent " + words.Bytes(sent))
		}
		nextUpdate = sent + output.ProgressStep
	})
}

// printStored prints a line for each image, such as "image demo:1 imported on gpu-1", where verb is "imported".
func printStored(a *cli.App, images []storedImage, verb string) error {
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
			a.PrintLine("image %s %s%s (%s, %s)", i.Reference, verb, where, i.Digest, words.Bytes(i.Size))
		}
	}
	return nil
}
