package workload

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/model"
)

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
				text = "will be deleted at " + output.Time(inst.ToBeDeletedAt)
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
	} else if inst, err := cl.Instances.Get(ctx, ref); err != nil {
		return nil, err
	} else if inst.Kind == model.KindJob { // --never: without Keep, the workspace deletes ended jobs after a while
		change.Keep = new(true)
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
		if inst.DeletionTime().After(from) {
			from = inst.DeletionTime()
		}
		inst, err = cl.Instances.Update(ctx, inst.ID, model.UpdateInstanceRequest{ToBeDeletedAt: model.Some(from.Add(by))}, inst.ModifyIndex)
		if model.CodeOf(err) != model.CodeVersionMismatch || attempt == maxAttempts {
			return inst, err
		}
	}
}
