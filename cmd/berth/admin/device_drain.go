package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/cmd/berth/quantity"
	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// deviceDrainFlags are the flags of device drain.
type deviceDrainFlags struct {
	drainFlags
	request model.DrainDeviceRequest
	length  *time.Duration
	until   string
}

func deviceDrainCommand(a *cli.App) *cobra.Command {
	f := &deviceDrainFlags{}
	c := &cobra.Command{
		Use:     "drain GPU...",
		Aliases: []string{"disable"},
		Short:   "Take GPUs out of use",
		Long: `Keeps new runs off a GPU and its MIG slices, and stops its runs after the deadline.
Until then, runs can end by themselves. Stopped runs start again on another GPU if their
restart policy is on-loss, on-failure or always. The drain stays through reboots until
its end, or until berth admin device enable.

A GPU has one drain for each user and --source. If you repeat the command, you change your
drain; the same --deadline doesn't postpone the stop. All users can read the reason.`,
		Example: `  berth admin device drain gpu-1/3 --reason "fan rattles"
  berth admin device drain gpu-1/3 --for 2h --now --wait
  berth admin device drain gpu-1/3 --until "Mon 9:00" --deadline 8h`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := cmp.Or(cli.RejectBoth(c, "now", "deadline"), cli.RejectBoth(c, "for", "until"), f.completeRequest(time.Now())); err != nil {
				return err
			}
			return drainDevices(c.Context(), a, cl, args, f)
		}),
	}
	c.Flags().StringVar(&f.request.Reason, "reason", "", "why the GPU is taken out of use")
	c.Flags().StringVar(&f.request.Source, "source", "", "`name` of the program or the check that drains the GPU")
	c.Flags().Var(quantity.DurationFlag(&f.length), "for", "time after which the drain ends, such as 2h or 3d (default: no end)")
	c.Flags().StringVar(&f.until, "until", "", "the `time` at which the drain ends, such as 18:00 or \"Mon 9:00\"")
	f.addTo(c, "GPU")
	return c
}

func (f *deviceDrainFlags) completeRequest(now time.Time) (err error) {
	f.request.DeadlineSeconds = new(int64(f.timeForRuns().Seconds()))
	switch {
	case f.until != "":
		if f.request.Until, err = quantity.ParseMoment(f.until, now, now); err != nil {
			return cli.Usagef("--until: %v", err)
		}
	case f.length == nil: // the drain has no end
	case *f.length < time.Second || *f.length > model.MaxDrainDuration:
		return cli.Usagef("--for must be between 1 s and %s: leave it out for a drain without an end", words.Duration(model.MaxDrainDuration))
	default:
		f.request.DurationSeconds = int64(f.length.Seconds())
	}
	return nil
}

// drainDevices drains all GPUs before the first wait, so that no stopped run moves to a GPU that is drained much later.
func drainDevices(ctx context.Context, a *cli.App, cl *client.Client, refs []string, f *deviceDrainFlags) error {
	var drained []*gpu.Device
	refused := cli.ForEach(ctx, refs, func(ref string) error {
		d, err := cl.Devices.DoWith(ctx, ref, "drain", f.request)
		if err == nil {
			drained = append(drained, d)
		}
		return err
	})
	waitCtx, cancel := context.WithTimeout(ctx, f.waitTimeout())
	defer cancel()
	return errors.Join(refused, cli.ForEach(ctx, drained, func(d *gpu.Device) error {
		now, runs, err := countRunsOn(ctx, cl, d)
		if err == nil && f.wait {
			now, runs, err = awaitEmptyGPU(waitCtx, a, cl, now, runs)
		}
		if ctx.Err() != nil {
			return fmt.Errorf("interrupted: the drain of %s continues in the background", d.Name)
		}
		if err != nil {
			return err
		}
		return a.PrintResult(now, now.UUID, "%s is %s; %s", now.Name, cmp.Or(drainSummary(now), "not drained any more"), describeRunsLeft(now, runs))
	}))
}

// countRunsOn returns the present state of a GPU, and the number of holders of the GPU and its slices.
func countRunsOn(ctx context.Context, cl *client.Client, d *gpu.Device) (now *gpu.Device, runs int, err error) {
	all, err := cli.ListAll(ctx, cl.Devices, client.ListOptions{Node: d.Node})
	for i := range all {
		if all[i].UUID == d.UUID {
			now = &all[i]
		}
		if all[i].UUID == d.UUID || all[i].Parent == d.UUID {
			runs += len(all[i].Holders)
		}
	}
	return cmp.Or(now, d), runs, err
}

// awaitEmptyGPU waits until no run holds a drained GPU or its slices.
func awaitEmptyGPU(ctx context.Context, a *cli.App, cl *client.Client, d *gpu.Device, runs int) (*gpu.Device, int, error) {
	p := output.NewProgress(a.Stderr)
	tick := time.NewTicker(time.Second / 2)
	defer p.Clear()
	defer tick.Stop()
	for runs > 0 {
		if !d.IsDrained() {
			return nil, 0, model.Errorf(model.CodeConflict, "the drain of %s has ended, so its runs go on", d.Name)
		}
		p.Show(d.Name + ": " + describeRunsLeft(d, runs))
		select {
		case <-ctx.Done():
			return nil, 0, model.Errorf(model.CodeUnavailable, "%s isn't empty at the end of --timeout: %s", d.Name, describeRunsLeft(d, runs))
		case <-tick.C:
		}
		now, count, err := countRunsOn(ctx, cl, d)
		if err == nil {
			d, runs = now, count
		} else if ctx.Err() == nil {
			return nil, 0, err
		}
	}
	return d, 0, nil
}

func describeRunsLeft(d *gpu.Device, runs int) string {
	switch {
	case runs == 0:
		return "nothing runs there"
	case slices.ContainsFunc(d.Drains, func(drain gpu.Drain) bool { return drain.DeadlinePassed }):
		return "still to stop there: " + words.Count(runs, "run")
	case d.DrainDeadline().IsZero():
		return words.Count(runs, "run") + " may go on there"
	}
	return words.Count(runs, "run") + " may go on there until " + words.Time(d.DrainDeadline())
}

func deviceEnableCommand(a *cli.App) *cobra.Command {
	var request model.EnableDeviceRequest
	c := &cobra.Command{
		Use:     "enable GPU...",
		Aliases: []string{"undrain"},
		Short:   "Use drained GPUs again",
		Long: `Ends your drain of a GPU. The drains of other users and programs stay, unless you add
--all. Faults of the GPU stay too. After the last drain, the node tests the GPU before
the next run starts there, unless its configuration has [gpu] health_check = false.`,
		Example: `  berth admin device enable gpu-1/3
  berth admin device enable gpu-1/3 --all`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			return cli.ForEach(c.Context(), args, func(ref string) error {
				d, err := cl.Devices.DoWith(c.Context(), ref, "enable", request)
				switch {
				case err != nil:
					return err
				case d.IsDrained():
					return model.Errorf(model.CodeConflict, "%s is still %s: %s", d.Name, d.DescribeDrains(), enableAdvice(d))
				case d.Reason != "" && d.Reason != gpu.ReasonUnusable:
					return a.PrintResult(d, d.UUID, "%s isn't drained any more, but takes no runs yet: %s", d.Name, d.Message)
				}
				return a.PrintResult(d, d.UUID, "%s isn't drained any more", d.Name)
			})
		}),
	}
	c.Flags().StringVar(&request.Source, "source", "", "end your drain with this source `name`")
	c.Flags().BoolVar(&request.All, "all", false, "also end the drains of other users and programs")
	return c
}

// enableAdvice says how the remaining drains of a GPU end.
func enableAdvice(d *gpu.Device) string {
	if repaired := d.RepairDrain(); repaired != "" {
		return "berth admin device get " + repaired + " shows the repair that keeps runs away"
	}
	advice := "a cluster admin ends the drains of others with berth admin device enable " + d.Name + " --all"
	if i := slices.IndexFunc(d.Drains, func(drain gpu.Drain) bool { return drain.Source != "" }); i >= 0 {
		return fmt.Sprintf("%s needs --source %q to end that drain, and %s", d.Drains[i].By, d.Drains[i].Source, advice)
	}
	return advice
}

// drainSummary returns the owners, ends and reasons of a device's drains; empty: the device isn't drained.
func drainSummary(d *gpu.Device) string {
	return strings.Join(output.Map(d.Drains, func(drain gpu.Drain) string {
		text := "drained by " + drain.Owner()
		if !drain.Until.IsZero() {
			text += " until " + words.Time(drain.Until)
		}
		if drain.Reason != "" {
			text += ": " + drain.Reason
		}
		return text
	}), "; ")
}

func drainRows(d *gpu.Device) [][]string {
	return output.Map(d.Drains, func(drain gpu.Drain) []string {
		end, runs := "no end", ""
		if !drain.Until.IsZero() {
			end = "until " + words.Time(drain.Until)
		}
		if !drain.Deadline.IsZero() && !drain.DeadlinePassed && !drain.HasEnded(drain.Deadline) {
			runs = "stops runs at " + words.Time(drain.Deadline)
		}
		return []string{drain.Owner(), "since " + words.Time(drain.Since), end, runs, drain.Reason}
	})
}
