package admin

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// ImageCommand returns the "berth image" command group.
func ImageCommand(a *cli.App) *cobra.Command {
	c := a.Group("image", "Manage container images", []string{"images", "img"}, imageReferences,
		imageListCommand(a), imagePullCommand(a), imageImportCommand(a), imagePublishCommand(a), imageRemoveCommand(a))

	// These commands don't take an image reference as their first argument. Add them separately, so that Group doesn't
	// set up shell completion of image references for them.
	c.AddCommand(imageSaveCommand(a))
	c.AddCommand(imageWithdrawCommand(a), imageWithdrawnCommand(a), imageReinstateCommand(a))
	return c
}

// shortDigest abbreviates a digest to 12 hex digits, which is enough to tell images apart.
func shortDigest(digest string) string {
	const length = len("sha256:") + 12
	return digest[:min(len(digest), length)]
}

// imageOwner returns who can use an image, as WORKSPACE or WORKSPACE/USER. It returns "" if everyone can.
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
			{Title: "SIZE", Cell: func(i *model.ImageOnNode) string { return words.Bytes(i.Size) }},
			{Title: "DIGEST", Cell: func(i *model.ImageOnNode) string { return shortDigest(i.Digest) }},
			{Title: "FULL DIGEST", Wide: true, Cell: func(i *model.ImageOnNode) string { return i.Digest }},
		},
	}
}

func imageListCommand(a *cli.App) *cobra.Command {
	var o client.ListOptions
	c := cli.ListCommand(a, cobra.Command{
		Short: "List the images on each node",
		Example: `  berth image ls
  berth image ls --node gpu-1`,
	}, cli.Images.Where(&o), imageView)
	c.Flags().StringVar(&o.Node, "node", "", "filter by node")
	return c
}

func imageRemoveCommand(a *cli.App) *cobra.Command {
	var node, owner string
	c := &cobra.Command{
		Use:   "rm REFERENCE...",
		Short: "Remove images (running containers aren't affected)",
		Long: `Remove images. Running containers aren't affected.

Removing one of your images from all nodes also removes the copy that you published.`,
		Example: `  berth image rm demo:latest --node gpu-1`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			return a.ForEach(c.Context(), args, "image %s removed", func(reference string) error {
				return cl.RemoveImage(c.Context(), reference, node, owner)
			})
		}),
	}

	c.Flags().StringVar(&node, "node", "",
		"node to remove from (default: all nodes; for cluster-wide images, the node you're connected to)")
	c.Flags().StringVar(&owner, "owner", "", "image owner (default: try your images, then the workspace's)")
	return c
}

// imageReferences lists the references of all images for shell completion.
var imageReferences = cli.Images.All().Names(func(i *model.ImageOnNode) string { return i.Reference })
