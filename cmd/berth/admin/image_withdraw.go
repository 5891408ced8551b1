package admin

import (
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

func imageWithdrawCommand(a *cli.App) *cobra.Command {
	var request model.WithdrawImageRequest
	c := &cobra.Command{
		Use:   "withdraw DIGEST --reason TEXT",
		Short: "Block an image in the whole cluster (cluster admins)",
		Long: `Blocks an image that has a vulnerability or contains a secret. Queued jobs with it are
canceled, and nodes delete it. Its users are notified, keep their files, and continue
with berth start NAME --pull.

Running containers continue, but don't restart. The command lists them, so that you can
stop them. berth image ls -o wide shows the digests.`,
		Example:           `  berth image withdraw sha256:4f1c… --reason CVE-2026-1234`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if request.Message == "" {
				return cli.Usagef("%s needs --reason TEXT", c.CommandPath())
			}
			if err := a.ConfirmOnTerminal("Withdraw %s? A saved or imported image is deleted for good.", shortDigest(args[0])); err != nil {
				return err
			}
			w, err := cl.WithdrawnImages.Put(c.Context(), args[0], request)
			if err != nil {
				return err
			}
			text := "image " + shortDigest(w.Digest) + " withdrawn"
			if len(w.InUseBy) > 0 {
				text += "; still running: " + strings.Join(w.InUseBy, ", ")
			}
			return a.PrintResult(w, w.Digest, "%s", text)
		}),
	}
	c.Flags().StringVar(&request.Message, "reason", "", "why; shown to the image's users")
	a.WithYesFlag(c)
	return c
}

func withdrawnView(*cli.NameResolver) output.View[model.WithdrawnImage] {
	return output.View[model.WithdrawnImage]{
		Columns: []output.Column[model.WithdrawnImage]{
			{Title: "DIGEST", Cell: func(w *model.WithdrawnImage) string { return w.Digest }},
			{Title: "BY", Cell: func(w *model.WithdrawnImage) string { return w.User }},
			{Title: "AGE", Cell: func(w *model.WithdrawnImage) string { return output.Age(w.CreatedAt) }},
			{Title: "REASON", Cell: func(w *model.WithdrawnImage) string { return w.Message }},
			{Title: "STILL RUNNING", Cell: func(w *model.WithdrawnImage) string { return strings.Join(w.InUseBy, ", ") }},
		},
	}
}

func imageWithdrawnCommand(a *cli.App) *cobra.Command {
	c := cli.ListCommand(a, cobra.Command{
		Short:   "List withdrawn images (cluster admins)",
		Example: `  berth image withdrawn`,
	}, cli.WithdrawnImages.All(), withdrawnView)
	c.Use, c.Aliases = "withdrawn", nil
	return c
}

func imageReinstateCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:               "reinstate DIGEST...",
		Short:             "Allow withdrawn images again (cluster admins)",
		Example:           `  berth image reinstate sha256:4f1c…`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			return a.ForEach(c.Context(), args, "image %s reinstated", func(digest string) error {
				return cl.WithdrawnImages.Delete(c.Context(), digest)
			})
		}),
	}
}
