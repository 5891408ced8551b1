package admin

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

func imageSaveCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:        "save INSTANCE IMAGE",
		Short:      "Save what is installed in an instance as an image of your own",
		SuggestFor: []string{"commit", "build", "create"},
		Long: `Saves an instance as an image that your instances and jobs can use on every node.
The instance may run, be stopped, or be a job that has ended.

The image has neither the data directory nor /tmp, variables, secrets or well-known
files with logins, such as ~/.ssh. An earlier image of yours with this name is replaced.`,
		Example: `  berth image save dev env
  berth image save dev env:2`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			p := output.NewProgress(a.Stderr)
			if notify := cl.OnNotice; p.IsLive {
				p.Show("saving " + args[0] + "; a large image takes minutes")
				cl.OnNotice = func(text string) {
					p.Clear()
					notify(text)
				}
			}
			image, err := cl.SaveImage(c.Context(), args[0], model.SaveImageRequest{Reference: args[1]})
			p.Clear()
			if err != nil {
				return err
			}
			return printStored(a, []importedImage{{image.NodeImage, image.NodeName}}, "saved")
		}),
	}
}

func imagePublishCommand(a *cli.App) *cobra.Command {
	var allowSecrets bool
	c := &cobra.Command{
		Use:        "publish IMAGE",
		Short:      "Let all members of the workspace use an image of yours",
		SuggestFor: []string{"share", "push"},
		Long: `Publishes an image that you have saved or imported to the workspace. Its name there begins
with yours: anna's image env becomes anna.berth/env. You keep your own image, and a later
save changes only that one, until you publish it again.

The command fails if it finds one of your secrets in the image.`,
		Example: `  berth image publish env`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			image, err := cl.PublishImage(c.Context(), model.PublishImageRequest{Reference: args[0], AllowSecrets: allowSecrets})
			if err != nil {
				return err
			}
			return printStored(a, []importedImage{{NodeImage: image.NodeImage}}, "can be used by the whole workspace")
		}),
	}
	c.Flags().BoolVar(&allowSecrets, "allow-secrets", false, "don't check the image for secrets")
	return c
}
