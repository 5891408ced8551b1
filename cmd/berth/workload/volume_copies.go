package workload

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

func volumeCopyCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "copy NAME",
		Short: "Make a copy of a volume now",
		Long: `Copies a volume to another node or to the bucket of the cluster, and waits until the copy
is complete. The instance may be running, and then pauses for a moment. By default, berth
makes such a copy daily and after each stop.`,
		Example: `  berth volume copy nb`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			made, err := cl.CopyVolume(c.Context(), args[0])
			if err != nil {
				return err
			}
			a.PrintNote("%s: its volume is copied to %s", args[0], storeText(cli.NewNameResolver(c.Context(), cl), made))
			if made, err = cl.WaitCopied(c.Context(), made); c.Context().Err() != nil {
				return fmt.Errorf("interrupted: the copy continues in the background (berth volume copies %s)", args[0])
			} else if err != nil {
				return err
			}
			return a.PrintResult(made, made.ID, "%s has a copy of %s, with %s of new data", args[0], words.ExactTime(made.CreatedAt), words.Size(made.StoredMiB))
		}),
	}
}

func volumeCopiesCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "copies NAME",
		Short: "List the copies of the volumes of an instance",
		Long: `Lists the copies of an instance's volume and of its earlier volumes, oldest first. The
instance may be deleted. A copy is kept for up to 7 days after the next one, and the
newest copy as long as its volume.

` + whenHelp,
		Example: `  berth volume copies nb
  berth cp nb@tuesday:train.py .
  berth up nb2 --template jupyter-notebook --volume nb@3h`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			all, err := cli.ListAll(c.Context(), cl.VolumeCopies(args[0]), client.ListOptions{})
			if err != nil {
				return err
			}
			return output.PrintList(a.Printer, copyView(cli.NewNameResolver(c.Context(), cl)), all)
		}),
	}
}

func copyView(n *cli.NameResolver) output.View[model.Copy] {
	return output.View[model.Copy]{
		Name: func(c *model.Copy) string { return c.ID },
		Columns: []output.Column[model.Copy]{
			{Title: "TIME", Cell: func(c *model.Copy) string { return words.ExactTime(c.CreatedAt) }},
			{Title: "AGE", Cell: func(c *model.Copy) string { return output.Age(c.CreatedAt) }},
			{Title: "DATA", Cell: func(c *model.Copy) string { return words.Size(c.DataMiB) }},
			{Title: "STORED", Wide: true, Cell: func(c *model.Copy) string { return words.Size(c.StoredMiB) }},
			{Title: "STORE", Cell: func(c *model.Copy) string { return storeText(n, c) }},
			{Title: "STATE", Cell: copyState},
			{Title: "ID", Cell: func(c *model.Copy) string { return c.ID }},
			{Title: "VOLUME", Wide: true, Cell: func(c *model.Copy) string { return c.Volume }},
			{Title: "PROBLEM", Wide: true, Cell: func(c *model.Copy) string { return c.Problem }},
		},
	}
}

func storeText(n *cli.NameResolver, c *model.Copy) string {
	return cmp.Or(n.Node(c.Keeper), "the bucket")
}

// copyState returns the most important state of a copy.
func copyState(c *model.Copy) string {
	switch {
	case c.Phase == model.CopyOpen:
		return "being written"
	case c.Problem != "":
		return "damaged"
	case c.IsUnreachable:
		return "unreachable"
	case c.IsOfDetached:
		return "of an earlier volume"
	}
	return "complete"
}

func volumeRestoreCommand(a *cli.App) *cobra.Command {
	w := waitFlags{timeout: defaultWait}
	c := &cobra.Command{
		Use:   "restore NAME[@WHEN]",
		Short: "Let an instance go on from a copy of its volume",
		Long: `Gives the next run of an instance a new volume with the files of a copy, by default the
latest. The instance must be stopped, unless its node is unreachable. Nothing is
overwritten: the present volume is detached and kept, and berth cp VOLUME-ID:PATH . gets
its files.

` + whenHelp,
		Example: `  berth volume restore nb --start
  berth volume restore nb@yesterday`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			inst, err := restoreVolume(c.Context(), cl, args[0])
			switch {
			case err != nil:
				return err
			case w.enabled:
				return applyAction(c.Context(), a, cl, []string{inst.ID}, instanceAction{apply: (*client.Client).StartInstance, targetPhase: "running"}, w)
			case inst.Status == model.StatusPending:
				return printState(c.Context(), a, cl, inst)
			}
			return a.PrintResult(inst, inst.Name, "%s gets the files at its next start: berth start %s", inst.Name, inst.Name)
		}),
	}
	c.Flags().BoolVar(&w.enabled, "start", false, "also start the instance, and wait until it is running")
	return c
}

// restoreVolume prints nothing, because the daemon's notice says which copy is taken and what it lacks.
func restoreVolume(ctx context.Context, cl *client.Client, ref string) (*model.Instance, error) {
	from, err := findCopy(ctx, cl, ref)
	if err != nil {
		return nil, err
	}
	name, _, _ := strings.Cut(ref, "@")
	instance := name
	if v := volumeWithID(ctx, cl, name); v != nil {
		instance = v.Instance
	}
	inst, err := cl.RestoreVolume(ctx, instance, from.ID)
	if model.CodeOf(err) == model.CodeNotFound {
		err = model.Errorf(model.CodeNotFound, "the instance of this copy was deleted").
			Advise("`berth up NAME --template TEMPLATE --volume %s@%s` starts a new one from the copy", name, from.ID)
	}
	return inst, err
}
