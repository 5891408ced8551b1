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
		Short: "Block an image cluster-wide (cluster admins)",
		Long: `Block an image that has a vulnerability or contains a secret. Nodes delete it, and queued
jobs that use it are canceled. To find the digest: berth image ls -o wide

Running containers continue but won't restart. The command lists them so you can stop them.

Affected users are notified and keep their files. To resume, they run: berth start NAME --pull`,
		Example:           `  berth image withdraw sha256:4f1c… --reason CVE-2026-1234`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if request.Message == "" {
				return cli.Usagef("--reason is required")
			}

			const question = "Withdraw %s? If this image was saved or imported, it will be permanently deleted."
			if err := a.ConfirmOnTerminal(question, shortDigest(args[0])); err != nil {
				return err
			}

			w, err := cl.WithdrawnImages.Put(c.Context(), args[0], request)
			if err != nil {
				return err
			}

			text := "image " + shortDigest(w.Digest) + " withdrawn"
			if len(w.InUseBy) > 0 {
				text += " (still in use by " + strings.Join(w.InUseBy, ", ") + ")"
			}
			return a.PrintResult(w, w.Digest, "%s", text)
		}),
	}

	c.Flags().StringVar(&request.Message, "reason", "", "reason shown to the image's users (required)")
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
			{Title: "IN USE BY", Cell: func(w *model.WithdrawnImage) string { return strings.Join(w.InUseBy, ", ") }},
		},
	}
}

func imageWithdrawnCommand(a *cli.App) *cobra.Command {
	c := cli.ListCommand(a, cobra.Command{
		Short:   "List withdrawn images (cluster admins)",
		Example: `  berth image withdrawn`,
	}, cli.WithdrawnImages.All(), withdrawnView)

	// Replace ListCommand's default name, "ls", and drop the aliases that go with that name.
	c.Use = "withdrawn"
	c.Aliases = nil
	return c
}

func imageReinstateCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:               "reinstate DIGEST...",
		Short:             "Unblock withdrawn images (cluster admins)",
		Example:           `  berth image reinstate sha256:4f1c…`,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := cli.CheckAll(c.Context(), cl, args, cl.WithdrawnImages.Delete); err != nil {
				return err
			}
			return a.ForEach(c.Context(), args, "image %s reinstated", func(digest string) error {
				return cl.WithdrawnImages.Delete(c.Context(), digest)
			})
		}),
	}
}
