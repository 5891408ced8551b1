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

// A drain takes a GPU out of service. No new runs are placed on the GPU, and those still on it at the drain's deadline
// are stopped. The drain itself lasts until the end set by --for or --until, or until it's removed by "device enable".
// A GPU can have several drains at once, from different users and tools.

// deviceDrainFlags holds the flags of "berth admin device drain".
type deviceDrainFlags struct {
	drainFlags
	request model.DrainDeviceRequest
	length  *time.Duration // the value of --for, or nil if it wasn't given
	until   string
}

func deviceDrainCommand(a *cli.App) *cobra.Command {
	f := &deviceDrainFlags{}
	c := &cobra.Command{
		Use:     "drain GPU...",
		Aliases: []string{"disable"},
		Short:   "Take GPUs out of service",
		Long: `Take a GPU and its MIG slices out of service. New runs go elsewhere, and runs still
active at the deadline are stopped. To undo: berth admin device enable

Stopped runs restart on another GPU if their restart policy is on-loss, on-failure or always.
A drain survives reboots, and all users can see its reason.

Draining a GPU again with the same user and --source updates the existing drain.
Repeating the same --deadline doesn't extend it.`,
		Example: `  berth admin device drain gpu-1/3 --reason "fan rattles"
  berth admin device drain gpu-1/3 --for 2h --now --wait
  berth admin device drain gpu-1/3 --until "Mon 9:00" --deadline 8h`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := cli.RejectBoth(c, "now", "deadline"); err != nil {
				return err
			}
			if err := cli.RejectBoth(c, "for", "until"); err != nil {
				return err
			}
			if err := f.completeRequest(time.Now()); err != nil {
				return err
			}

			return drainDevices(c.Context(), a, cl, args, f)
		}),
	}

	c.Flags().StringVar(&f.request.Reason, "reason", "", "reason for the drain (visible to all users)")
	c.Flags().StringVar(&f.request.Source, "source", "", "`name` of the tool or check that requested the drain")
	c.Flags().Var(quantity.DurationFlag(&f.length), "for",
		"end the drain after this long, e.g. 2h or 3d (default: never)")
	c.Flags().StringVar(&f.until, "until", "", "end the drain at this `time`, e.g. 18:00 or \"Mon 9:00\"")
	f.addTo(c, "GPU")
	return c
}

// completeRequest uses the flags to fill in when remaining runs are stopped and when the drain ends.
func (f *deviceDrainFlags) completeRequest(now time.Time) error {
	deadlineSeconds := int64(f.timeForRuns().Seconds())
	f.request.DeadlineSeconds = &deadlineSeconds

	if f.until != "" {
		until, err := quantity.ParseMoment(f.until, now, now)
		if err != nil {
			return cli.Usagef("--until: %v", err)
		}
		f.request.Until = until
		return nil
	}

	if f.length == nil {
		return nil // with neither --until nor --for, the drain lasts indefinitely
	}
	if *f.length < time.Second || *f.length > model.MaxDrainDuration {
		return cli.Usagef("--for must be between 1s and %s", words.Duration(model.MaxDrainDuration)).
			Advise("Omit it to drain the GPU indefinitely")
	}
	f.request.DurationSeconds = int64(f.length.Seconds())
	return nil
}

// drainDevices drains the given GPUs and prints the result for each. It starts every drain before it waits for any,
// so that a stopped run doesn't move to a GPU that is about to be drained too.
func drainDevices(ctx context.Context, a *cli.App, cl *client.Client, refs []string, f *deviceDrainFlags) error {
	if err := checkDeviceAction(ctx, cl, refs, "drain", f.request); err != nil {
		return err
	}

	var drained []*gpu.Device
	drainErr := cli.ForEach(ctx, refs, func(ref string) error {
		d, err := cl.Devices.DoWith(ctx, ref, "drain", f.request)
		if err != nil {
			return err
		}
		drained = append(drained, d)
		return nil
	})

	// Report on each GPU whose drain started. With --wait, all of the GPUs share one timeout.
	waitCtx, cancel := cli.WithTimeout(ctx, f.timeout)
	defer cancel()

	reportErr := cli.ForEach(ctx, drained, func(d *gpu.Device) error {
		current, runs, err := countRunsOn(ctx, cl, d)
		if err == nil && f.wait {
			current, runs, err = awaitEmptyGPU(waitCtx, a, cl, current, runs)
		}
		if ctx.Err() != nil {
			return fmt.Errorf("interrupted: %s is still draining in the background", d.Name)
		}
		if err != nil {
			return err
		}

		summary := cmp.Or(drainSummary(current), "is no longer drained")
		runsLeft := describeRunsLeft(current, runs)
		return a.PrintResult(current, current.UUID, "%s %s (%s)", current.Name, summary, runsLeft)
	})
	return errors.Join(drainErr, reportErr)
}

// countRunsOn returns a GPU's current state and the number of runs that hold it or its MIG slices. If the GPU is no
// longer listed, it returns d itself.
func countRunsOn(ctx context.Context, cl *client.Client, d *gpu.Device) (current *gpu.Device, runs int, err error) {
	devices, err := cli.ListAll(ctx, cl.Devices, client.ListOptions{Node: d.Node})
	if err != nil {
		return nil, 0, err
	}

	current = d
	for i := range devices {
		device := &devices[i]
		if device.UUID == d.UUID {
			current = device
		}
		if device.UUID == d.UUID || device.Parent == d.UUID {
			runs += len(device.Holders)
		}
	}
	return current, runs, nil
}

// awaitEmptyGPU polls until no run is using a drained GPU or its MIG slices. d and runs are the results of an earlier
// call to countRunsOn. On success, it returns the GPU's latest state and a run count of 0.
func awaitEmptyGPU(
	ctx context.Context, a *cli.App, cl *client.Client, d *gpu.Device, runs int,
) (*gpu.Device, int, error) {
	progress := a.NewProgress()
	defer progress.Clear()

	tick := time.NewTicker(time.Second / 2)
	defer tick.Stop()

	for runs > 0 {
		if !d.IsDrained() {
			return nil, 0, model.Errorf(model.CodeConflict, "drain of %s ended before its runs stopped", d.Name)
		}

		progress.Show(d.Name + ": " + describeRunsLeft(d, runs))
		select {
		case <-ctx.Done():
			return nil, 0, model.Errorf(model.CodeUnavailable,
				"timed out waiting for %s to drain: %s", d.Name, describeRunsLeft(d, runs))
		case <-tick.C:
		}

		current, count, err := countRunsOn(ctx, cl, d)
		if err != nil {
			if ctx.Err() != nil {
				continue // the select above reports the timeout
			}
			return nil, 0, err
		}
		d = current
		runs = count
	}
	return d, 0, nil
}

// describeRunsLeft says how many runs are still on a drained GPU, and what will happen to them.
func describeRunsLeft(d *gpu.Device, runs int) string {
	switch {
	case runs == 0:
		return "no active runs"
	case slices.ContainsFunc(d.Drains, func(drain gpu.Drain) bool { return drain.DeadlinePassed }):
		return "stopping " + words.Count(runs, "run")
	case d.DrainDeadline().IsZero():
		return words.Count(runs, "run") + " still active"
	}
	return words.Count(runs, "run") + " can continue until " + words.Time(d.DrainDeadline())
}

func deviceEnableCommand(a *cli.App) *cobra.Command {
	var request model.EnableDeviceRequest
	c := &cobra.Command{
		Use:     "enable GPU...",
		Aliases: []string{"undrain"},
		Short:   "Return drained GPUs to service",
		Long: `Return a GPU to service by removing your drain. Add --all to also remove drains set by
other users and tools.

This doesn't clear faults. Once the last drain is removed, the node runs a health check
before using the GPU, unless its config has [gpu] health_check = false.`,
		Example: `  berth admin device enable gpu-1/3
  berth admin device enable gpu-1/3 --all`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := checkDeviceAction(c.Context(), cl, args, "enable", request); err != nil {
				return err
			}

			return cli.ForEach(c.Context(), args, func(ref string) error {
				d, err := cl.Devices.DoWith(c.Context(), ref, "enable", request)
				if err != nil {
					return err
				}

				switch {
				case d.IsDrained():
					return stillDrainedError(d)
				case d.Reason != "" && d.Reason != gpu.ReasonUnusable:
					// The GPU also has a fault. ReasonUnusable (MIG is enabled, for example) isn't reported here.
					return printOutcome(a, d, d.UUID, d.Prefix("%s enabled, but still unavailable: ", d.Name))
				}
				return a.PrintResult(d, d.UUID, "%s enabled", d.Name)
			})
		}),
	}

	c.Flags().StringVar(&request.Source, "source", "", "remove the drain you created with this source `name`")
	c.Flags().BoolVar(&request.All, "all", false, "also remove drains set by other users and tools")
	return c
}

// stillDrainedError says who else has drained a GPU, and how to remove those drains.
func stillDrainedError(d *gpu.Device) error {
	err := model.Errorf(model.CodeConflict, "%s is still %s", d.Name, d.DescribeDrains())
	if gpuInRepair := d.RepairDrain(); gpuInRepair != "" {
		return err.Advise("To check on the repair: `berth admin device get %s`", gpuInRepair)
	}

	i := slices.IndexFunc(d.Drains, func(drain gpu.Drain) bool { return drain.Source != "" })
	if i >= 0 {
		err = err.Advise("User %s can remove their drain with --source %q", d.Drains[i].By, d.Drains[i].Source)
	}
	return err.Advise("To remove all drains (cluster admins): `berth admin device enable %s --all`", d.Name)
}

// drainSummary describes who drained a device, until when and why. It returns "" if the device isn't drained.
func drainSummary(d *gpu.Device) string {
	summaries := output.Map(d.Drains, func(drain gpu.Drain) string {
		text := "drained by " + drain.Owner()
		if !drain.Until.IsZero() {
			text += " until " + words.Time(drain.Until)
		}
		if drain.Reason != "" {
			text += ": " + drain.Reason
		}
		return text
	})
	return strings.Join(summaries, "; ")
}

// drainRows returns a row for each of a GPU's drains, for the detail view.
func drainRows(d *gpu.Device) [][]string {
	return output.Map(d.Drains, func(drain gpu.Drain) []string {
		end := "indefinitely"
		if !drain.Until.IsZero() {
			end = "until " + words.Time(drain.Until)
		}

		// Mention the deadline only if it's still ahead, and the drain won't have ended by then.
		stopsRunsAt := ""
		deadlineAhead := !drain.Deadline.IsZero() && !drain.DeadlinePassed
		if deadlineAhead && !drain.HasEnded(drain.Deadline) {
			stopsRunsAt = "stops runs at " + words.Time(drain.Deadline)
		}

		return []string{drain.Owner(), "since " + words.Time(drain.Since), end, stopsRunsAt, drain.Reason}
	})
}
