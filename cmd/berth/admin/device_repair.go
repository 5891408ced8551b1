package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/gpu"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// The cluster carries out a repair in the background: it drains the GPU, resets it and runs a health check. The request
// and its progress are stored in the device's RepairOrder, which this command polls.

// deviceRepairFlags holds the flags of "berth admin device repair".
type deviceRepairFlags struct {
	request             model.RepairDeviceRequest
	deadline            time.Duration
	now, cancel, detach bool
}

func deviceRepairCommand(a *cli.App) *cobra.Command {
	f := &deviceRepairFlags{}
	c := &cobra.Command{
		Use:   "repair GPU",
		Short: "Reset a faulty GPU and return it to service",
		Long: `Drain a GPU, wait for its runs to finish, reset it and run a health check. Add --reboot
to reboot the node if a reset isn't enough.

Runs on other GPUs continue, but pre-Ampere GPUs are reset together with their NVLink peers.
A reset removes the GPU's MIG slices.

Services that have the GPU open, such as nvidia-persistenced or an exporter, are stopped only
with your approval. They restart after the reset.

With --reboot, the node is drained and rebooted at most once. --now and --deadline then apply
to all of its runs. A server reboots only if the other servers have a quorum.

The repair continues if you interrupt this command. To check on it: berth admin device get

The exit code is 0 if the repair succeeds. If it fails, the GPU stays out of service until
another repair succeeds or you use --cancel.`,
		Example: `  berth admin device repair gpu-1/3
  berth admin device repair gpu-1/3 --now --stop nvidia-persistenced,nvidia-dcgm
  berth admin device repair gpu-1/3 --reboot --deadline 8h --stop all --detach
  berth admin device repair gpu-1/3 --cancel`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := f.completeRequest(c); err != nil {
				return err
			}
			if !f.cancel {
				return repairDevice(c.Context(), a, cl, args[0], f)
			}

			d, err := cl.Devices.Do(c.Context(), args[0], "cancel-repair")
			if err != nil {
				return err
			}
			return printOutcome(a, d, d.UUID, withRemainingProblem(d, "repair of "+d.Name+" canceled"))
		}),
	}

	c.Flags().BoolVar(&f.request.Reboot, "reboot", false, "drain and reboot the node if a reset doesn't help")
	c.Flags().StringSliceVar(&f.request.StopServices, "stop", nil,
		"systemd `services` that can be stopped for the reset, or \"all\"")
	c.Flags().DurationVar(&f.deadline, "deadline", 0,
		"how long to wait before stopping runs that block the repair (default: let them finish)")
	c.Flags().BoolVar(&f.now, "now", false, "immediately stop runs that block the repair")
	c.Flags().BoolVar(&f.detach, "detach", false, "start the repair and return without waiting")
	c.Flags().BoolVar(&f.cancel, "cancel", false, "cancel the repair, or return the GPU to service after a failed one")
	return c
}

// completeRequest rejects conflicting flags, sets the request's deadline, and adds the ".service" suffix of a systemd
// unit to the names given with --stop.
func (f *deviceRepairFlags) completeRequest(c *cobra.Command) error {
	conflicts := [][2]string{
		{"now", "deadline"},
		{"cancel", "now"},
		{"cancel", "deadline"},
		{"cancel", "reboot"},
		{"cancel", "stop"},
	}
	for _, pair := range conflicts {
		if err := cli.RejectBoth(c, pair[0], pair[1]); err != nil {
			return err
		}
	}

	// Without a deadline, the repair waits for runs to finish. --now sends a deadline of zero.
	if f.now || c.Flags().Changed("deadline") {
		f.request.DeadlineSeconds = new(int64(f.deadline.Seconds()))
	}

	for i, name := range f.request.StopServices {
		if name != gpu.AllServices {
			f.request.StopServices[i] = strings.TrimSuffix(name, ".service") + ".service"
		}
	}
	return nil
}

// repairDevice requests a repair and shows its progress. If services on the host block the reset and the session is
// interactive, it asks whether to stop them and tries again.
func repairDevice(ctx context.Context, a *cli.App, cl *client.Client, ref string, f *deviceRepairFlags) error {
	if f.request.Reboot {
		if err := warnIfOnlyServer(ctx, a, cl, ref); err != nil {
			return err
		}
	}

	d, err := cl.Devices.DoWith(ctx, ref, "repair", f.request)
	if err != nil {
		return err
	}
	if d.RepairOrder == nil {
		return fmt.Errorf("%s is no longer in the cluster", d.Name)
	}
	if f.detach {
		return a.PrintResult(d, d.UUID, "repairing %s: %s", d.Name, d.RepairOrder.Message)
	}

	d, err = followRepair(ctx, a, cl, d)
	if err != nil {
		return err
	}

	repair := d.RepairOrder
	switch repair.Step {
	case gpu.RepairSucceeded:
		return printOutcome(a, d, d.UUID, withRemainingProblem(d, d.Name+" repaired: "+repair.Message))
	case gpu.RepairCanceled:
		return fmt.Errorf("repair of %s didn't finish: %s", d.Name, repair.Message)
	}

	// The repair failed. If systemd services blocked the reset, offer to stop them and try again.
	if len(repair.NeededServices) > 0 && a.IsInteractive() {
		// Confirm returns an error if the user declines. Drop that error, and report the failed repair below.
		err := a.Confirm("Temporarily stop %s to reset the GPU?", strings.Join(repair.NeededServices, ", "))
		if err == nil {
			f.request.StopServices = slices.Concat(repair.StopServices, repair.NeededServices)
			return repairDevice(ctx, a, cl, d.UUID, f)
		}
	}
	return message.Errorf("failed to repair %s: %s", d.Name, repair.Message).Advise("The GPU remains out of service")
}

// warnIfOnlyServer warns that a reboot will take the cluster down if the GPU's node is the only server.
func warnIfOnlyServer(ctx context.Context, a *cli.App, cl *client.Client, ref string) error {
	d, err := cl.Devices.Get(ctx, ref)
	if err != nil {
		return err
	}
	nodes, err := cli.ListAll(ctx, cl.Nodes, client.ListOptions{})
	if err != nil {
		return err
	}

	servers := slices.DeleteFunc(nodes, func(n model.Node) bool { return n.Role != model.NodeServer })
	if len(servers) == 1 && servers[0].ID == d.Node {
		a.PrintNote("WARNING: %s is the only server, so the cluster will be unavailable while it reboots",
			servers[0].Name)
	}
	return nil
}

// followRepair prints the steps of a repair until it finishes. It keeps waiting through connection errors, because
// the repair may reboot the server.
func followRepair(ctx context.Context, a *cli.App, cl *client.Client, d *gpu.Device) (*gpu.Device, error) {
	tick := time.NewTicker(time.Second / 2)
	defer tick.Stop()

	lastPrinted := ""
	status := d.RepairOrder.Message
	for d.RepairOrder.IsActive() {
		if status != lastPrinted {
			a.PrintNote("%s: %s", d.Name, status)
			lastPrinted = status
		}

		select {
		case <-ctx.Done():
			return nil, message.Errorf("interrupted: repair of %s continues in the background", d.Name).
				Advise("To check on it: `berth admin device get %s`", d.Name)
		case <-tick.C:
		}

		current, err := cl.Devices.Get(ctx, d.UUID)
		if err != nil {
			switch model.ErrorOf(err).Code {
			case model.CodeNotFound, model.CodeUnauthorized, model.CodeDenied:
				return nil, err // retrying won't help
			}
			status = "cluster isn't responding (repair continues)"
			continue
		}

		// The response may come from a server that lags behind. Ignore it if it's older than what we have.
		if current.RepairOrder == nil || current.RepairOrder.Since.Before(d.RepairOrder.Since) {
			continue
		}
		d = current
		status = current.RepairOrder.Message
	}
	return d, nil
}

// withRemainingProblem returns the outcome of a repair as a message. If the GPU is still unavailable, it adds why.
func withRemainingProblem(d *gpu.Device, outcome string) message.Text {
	if d.State != gpu.Unavailable || d.Reason == gpu.ReasonUnusable {
		return message.Plain(outcome)
	}
	return d.Prefix("%s. Still unavailable: ", outcome)
}

// repairText describes a GPU's latest repair, or returns "" if it has never had one.
func repairText(d *gpu.Device) string {
	o := d.RepairOrder
	if o == nil {
		return ""
	}
	return fmt.Sprintf("%s (%s, requested by %s): %s", o.Step, words.Time(o.Since), o.By, o.Message)
}
