package workload

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/internal/words"
	"berth/model"
)

func keepCommand(a *cli.App) *cobra.Command {
	var r model.KeepRequest
	var duration *time.Duration
	var until string
	c := &cobra.Command{
		Use:   "keep NAME... [--for DURATION | --until TIME | --undo]",
		Short: "Postpone the automatic stop or deletion of instances, jobs or volumes",
		Long: `Postpone an automatic stop or deletion: an instance's idle timeout or lifetime, or the
retention of a job or detached volume. This never makes anything happen sooner.

Without flags, NAME is kept until you delete it, and its idle stop is postponed by 4h.
Idle stops can only be postponed for the current run, up to the workspace's limit. To
change the max duration, use berth set.

--undo restores the default retention and idle timeout, but not the original lifetime. You
still get a warning before anything is stopped or deleted.

If an instance and a detached volume have the same name, use the ID to select the volume.`,
		Example: `  berth keep nb --for 4h
  berth keep nb --until "Fri 18:00"
  berth keep train
  berth keep train --undo`,
		ValidArgsFunction: a.Complete(instanceAndVolumeNames),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) (err error) {
			if err := cli.RejectBoth(c, "for", "until"); err != nil {
				return err
			}
			if err := cli.RejectBoth(c, "for", "undo"); err != nil {
				return err
			}
			if err := cli.RejectBoth(c, "until", "undo"); err != nil {
				return err
			}
			if duration != nil && *duration == 0 {
				return cli.Usagef("--for must be greater than 0").
					Advise("To keep it until you delete it, omit --for. To restore the defaults, use --undo")
			}

			now := time.Now().Truncate(time.Second)
			if duration != nil {
				r.Until = now.Add(*duration)
			} else if c.Flags().Changed("until") {
				if r.Until, err = quantity.ParseMoment(until, now, now); err != nil {
					return cli.Usagef("--until: %v", err)
				}
			}

			err = cli.CheckAll(c.Context(), cl, args, func(ctx context.Context, ref string) error {
				found, err := findInstanceOrVolume(ctx, cl, ref)
				if err != nil {
					return err
				}
				return found.do(ctx, cl, "keep", r)
			})
			if err != nil {
				return err
			}

			return cli.ForEach(c.Context(), args, func(ref string) error {
				return keep(c.Context(), a, cl, ref, r)
			})
		}),
	}
	c.Flags().Var(quantity.DurationFlag(&duration), "for", "keep for this long from now, e.g. 4h or 30d")
	c.Flags().StringVar(&until, "until", "", `keep until this `+"`time`"+`, e.g. 18:00, "Fri 9:00" or 2027-03-31`)
	c.Flags().BoolVar(&r.Undo, "undo", false, "restore the default retention and idle timeout")
	return c
}

// keep applies r to the instance, job or volume that ref names, and prints how long it will now be kept.
func keep(ctx context.Context, a *cli.App, cl *client.Client, ref string, r model.KeepRequest) error {
	found, err := findInstanceOrVolume(ctx, cl, ref)
	if err != nil {
		return err
	}

	if found.volume != nil {
		v, err := cl.Volumes.Keep(ctx, found.volume.ID, r)
		if err != nil {
			return err
		}
		return a.PrintResult(v, v.ID, "volume %s will be kept %s", v.Name, volumeRetentionText(v))
	}

	inst, err := cl.Instances.Keep(ctx, found.instance.ID, r)
	if err != nil {
		return err
	}

	// The user may have meant a detached volume with the same name, so warn if that volume is going to be deleted.
	if v := found.namesake; v != nil && !v.PurgeAt.IsZero() && !r.Undo {
		a.PrintNote("note: a detached volume also named %s will be deleted %s", v.Name, output.Remaining(v.PurgeAt))
		a.PrintNote("To keep it too: berth keep %s", v.ID)
	}

	if !a.IsForPeople() {
		return a.PrintResult(inst, inst.Ref(), "")
	}

	n := cli.NewNameResolver(ctx, cl)
	for _, line := range keptLines(n, inst, r) {
		a.PrintLine("%s %s", inst.Name, n.About(inst, line))
	}
	return nil
}

// keptLines describes when berth will now stop or delete an instance. Each line is meant to follow the instance's name.
func keptLines(n *cli.NameResolver, i *model.Instance, r model.KeepRequest) (lines []string) {
	run, err := n.Run(i.Run)
	if i.Run == "" || err != nil || run.Phase.IsTerminal() {
		run = &model.Run{} // without an active run, there's no idle timeout or max duration to report
	}

	// When will it be stopped for being idle?
	switch {
	case run.KeptUntil.After(time.Now()):
		lines = append(lines, "is exempt from the idle timeout until "+output.Time(run.KeptUntil))
	case run.Spec.IdleTimeout > 0:
		lines = append(lines, "will be stopped if it's idle for "+words.Seconds(run.Spec.IdleTimeout))
	}

	// When will it be deleted? A task or rank is deleted with its job, so there's nothing to report for it.
	gaveTime := !r.Until.IsZero() // the user gave --for or --until
	if !i.IsPart() {
		// In this case the time was about the idle stop, so it isn't worth adding that no deletion is scheduled.
		onlyAboutIdleStop := gaveTime && len(lines) > 0
		switch {
		case i.Kind == model.KindJob:
			lines = append(lines, "will be kept "+jobRetentionText(i))
		case !i.ToBeDeletedAt.IsZero():
			lines = append(lines, "will be kept until "+output.Time(i.ToBeDeletedAt))
		case !onlyAboutIdleStop:
			lines = append(lines, "will be kept until you delete it")
		}
	}

	// berth keep doesn't extend the max duration, so point that out if the run will reach it first.
	end := run.LatestEnd()
	endsSooner := !end.IsZero() && (!gaveTime || end.Before(r.Until))
	if endsSooner && !r.Undo {
		lines = append(lines, "will still reach its max duration "+output.Remaining(end)+
			" (to extend it: berth set "+i.JobName()+" --max-duration DURATION)")
	}
	return lines
}
