package admin

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

func imageSaveCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:        "save INSTANCE IMAGE",
		Short:      "Save an instance as an image",
		SuggestFor: []string{"commit", "build", "create"},
		Long: `Save an instance's root filesystem as an image that you can use on any node. This works for
running or stopped instances and for finished jobs.

The image excludes the data directory, /tmp, environment variables, secrets and well-known
credential files such as ~/.ssh. If you already have an image with this name, it's replaced.`,
		Example: `  berth image save dev env
  berth image save dev env:2`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			progress := a.NewProgress()
			if progress.IsLive {
				progress.Show("saving " + args[0] + " (large images can take a few minutes)")

				// Erase the progress line before a notice from the server is printed.
				notify := cl.OnNotice
				cl.OnNotice = func(text string) {
					progress.Clear()
					notify(text)
				}
			}

			image, err := cl.SaveImage(c.Context(), args[0], model.SaveImageRequest{Reference: args[1]})
			progress.Clear()
			if err != nil {
				return err
			}
			return printStored(a, []storedImage{{NodeImage: image.NodeImage, Node: image.NodeName}}, "saved")
		}),
	}
}

func imagePublishCommand(a *cli.App) *cobra.Command {
	var allowSecrets bool
	c := &cobra.Command{
		Use:        "publish IMAGE",
		Short:      "Publish one of your images to the workspace",
		SuggestFor: []string{"share", "push"},
		Long: `Publish an image you saved or imported, so everyone in the workspace can use it. The
published name starts with your username: anna's image env becomes anna.berth/env.

You keep your own image. If you save it again, publish again to update the published one.
Publishing fails if the image contains one of your secrets.`,
		Example: `  berth image publish env`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			request := model.PublishImageRequest{Reference: args[0], AllowSecrets: allowSecrets}
			image, err := cl.PublishImage(c.Context(), request)
			if err != nil {
				return err
			}
			return printStored(a, []storedImage{{NodeImage: image.NodeImage}}, "published to the workspace")
		}),
	}
	c.Flags().BoolVar(&allowSecrets, "allow-secrets", false, "skip scanning the image for secrets")
	return c
}
