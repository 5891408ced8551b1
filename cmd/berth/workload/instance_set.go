package workload

import (
	"context"
	"reflect"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/model"
)

func instanceSetCommand(a *cli.App) *cobra.Command {
	var change model.UpdateInstanceRequest
	var description, project *string
	c := &cobra.Command{
		Use:   "set NAME [flags]",
		Short: "Change the name, the resources or other settings of an instance",
		Long: `Changes settings of an instance. All files stay.

--after, --description, --page, --restart, --max-restarts and --storage-policy apply at once. All
other flags need a stopped instance, and apply from the next start. An instance with a
volume stays on the node of the volume, so this node must have the new resources.

The image, the command, the environment, the ports and the shares can't be changed: berth
up --recreate replaces the instance and keeps the files. berth instance extend changes
the time of the deletion.`,
		Example: `  berth instance set nb --page members
  berth stop nb --wait && berth instance set nb --gpus 2 --memory 64GiB && berth start nb
  berth instance set nb --name train`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			change.Description = model.Optional[string]{Set: description != nil, Value: description}
			change.Project = model.Optional[string]{Set: project != nil, Value: project}
			if reflect.ValueOf(change).IsZero() {
				return cli.Usagef("nothing to change: berth instance set --help lists the flags")
			}
			implyOneGPU(&change.Resources)
			inst, err := cl.Instances.Update(c.Context(), args[0], change, 0)
			if err != nil {
				return err
			}
			if change.After != nil && inst.Status == model.StatusPending {
				return printState(c.Context(), a, cl, inst)
			}
			return a.PrintResult(inst, inst.Name, "%s changed", inst.Name)
		}),
	}
	f := c.Flags()
	f.Var(quantity.TextFlag(&change.Name), "name", "new name; the addresses of the instance's pages change with the name")
	f.Var(quantity.TextFlag(&description), "description", "description")
	f.Var(quantity.TextFlag(&project), "project", "title or id of the project, or an empty text for none")
	addAfterChangeFlag(c, &change.After)
	addBudgetFlag(c, &change.Budget)
	var fixed []string
	for _, field := range model.InstanceFields {
		if !field.CanChange {
			fixed = append(fixed, field.Flag)
		}
	}
	for _, layer := range []any{&change.Resources, &change.Spec, &change.PolicyRequest} {
		addOptionFlags(c, layer, fixed...)
	}
	return c
}

func instanceExtendCommand(a *cli.App) *cobra.Command {
	var by *time.Duration
	var until string
	var never bool
	c := &cobra.Command{
		Use:   "extend NAME (--by DURATION | --until TIME | --never)",
		Short: "Change when an instance is deleted automatically",
		Long: `Changes the time at which an instance is deleted automatically, or sets one. --by adds
to the current time of deletion, or to the current time if there is none. --until
takes a time that ends in Z (UTC) or in an offset such as +01:00.`,
		Example: `  berth instance extend demo --by 4h
  berth instance extend demo --until 2026-01-31T18:00:00Z
  berth instance extend demo --never`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			inst, err := extendInstance(c.Context(), cl, args[0], by, until, never)
			if err != nil {
				return err
			}
			text := "won't be deleted automatically"
			if !inst.ToBeDeletedAt.IsZero() {
				text = "will be deleted at " + quantity.FormatTimeAndRemaining(inst.ToBeDeletedAt)
			}
			return a.PrintResult(inst, inst.Name, "%s %s", inst.Name, text)
		}),
	}
	c.Flags().Var(quantity.DurationFlag(&by), "by", "delete this much later, such as 4h or 7d")
	c.Flags().StringVar(&until, "until", "", "delete at this time, such as 2026-01-31T18:00:00Z or 2026-01-31T19:00:00+01:00")
	c.Flags().BoolVar(&never, "never", false, "never delete automatically")
	return c
}

// extendInstance sets the time of deletion that the flags of extend ask for. Exactly one flag must be set.
func extendInstance(ctx context.Context, cl *client.Client, ref string, by *time.Duration, until string, never bool) (*model.Instance, error) {
	flagsSet := 0
	for _, on := range []bool{by != nil, until != "", never} {
		if on {
			flagsSet++
		}
	}
	if flagsSet != 1 {
		return nil, cli.Usagef("one of --by DURATION, --until TIME and --never is required")
	}
	if by != nil {
		return postponeDeletion(ctx, cl, ref, *by)
	}
	change := model.UpdateInstanceRequest{ToBeDeletedAt: model.Optional[time.Time]{Set: true}}
	if until != "" {
		at, err := model.ParseTime("--until", until)
		if err != nil {
			return nil, err
		}
		change.ToBeDeletedAt.Value = &at
	}
	return cl.Instances.Update(ctx, ref, change, 0)
}

// postponeDeletion adds to the time of deletion. If the instance changes between the read and the write,
// postponeDeletion begins again, so that no extension by another person is lost.
func postponeDeletion(ctx context.Context, cl *client.Client, ref string, by time.Duration) (*model.Instance, error) {
	const maxAttempts = 10
	for attempt := 1; ; attempt++ {
		inst, err := cl.Instances.Get(ctx, ref)
		if err != nil {
			return nil, err
		}
		from := time.Now().UTC().Truncate(time.Second)
		if inst.ToBeDeletedAt.After(from) {
			from = inst.ToBeDeletedAt
		}
		inst, err = cl.Instances.Update(ctx, inst.ID, model.UpdateInstanceRequest{ToBeDeletedAt: model.Some(from.Add(by))}, inst.ModifyIndex)
		if model.CodeOf(err) != model.CodeVersionMismatch || attempt == maxAttempts {
			return inst, err
		}
	}
}
