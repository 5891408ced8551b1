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
	"berth/internal/words"
	"berth/model"
)

// deviceRepairFlags are the flags of device repair.
type deviceRepairFlags struct {
	request             model.RepairDeviceRequest
	deadline            time.Duration
	now, cancel, detach bool
}

func deviceRepairCommand(a *cli.App) *cobra.Command {
	f := &deviceRepairFlags{}
	c := &cobra.Command{
		Use:   "repair GPU",
		Short: "Reset a GPU or reboot its node, test the GPU, and use it again",
		Long: `Keeps new runs off a GPU, waits until its runs have ended, resets the GPU, and tests it.
Runs on the other GPUs go on, except that GPUs before Ampere are reset together with
all GPUs that NVLinks connect to them. A reset removes the MIG slices of the GPU.

Services that have the GPU open, such as the persistence daemon or an exporter, are
stopped only if you agree, and are started again after the reset.

With --reboot, the node is drained and rebooted once if the fault needs a reboot, or if
the reset doesn't help. --now and --deadline then apply to all runs of the node. A server
is rebooted only when the other servers have a quorum.

The repair goes on if this command is interrupted, and berth admin device get shows it. The
exit code is 0 if the GPU is repaired. After a failure, the GPU gets no runs until another
repair succeeds, or until --cancel.`,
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
			return a.PrintResult(d, d.UUID, "the repair of %s is canceled%s", d.Name, describeRemainingProblem(d))
		}),
	}
	c.Flags().BoolVar(&f.request.Reboot, "reboot", false, "drain and reboot the node if a reset doesn't help")
	c.Flags().StringSliceVar(&f.request.StopServices, "stop", nil, "systemd `services` that may be stopped during the reset, or all")
	c.Flags().DurationVar(&f.deadline, "deadline", 0, "time after which the runs in the way are stopped (default: wait for their end)")
	c.Flags().BoolVar(&f.now, "now", false, "stop the runs in the way now")
	c.Flags().BoolVar(&f.detach, "detach", false, "order the repair, and don't wait for its end")
	c.Flags().BoolVar(&f.cancel, "cancel", false, "cancel the repair, or use the GPU although its repair has failed")
	return c
}

func (f *deviceRepairFlags) completeRequest(c *cobra.Command) error {
	for _, pair := range [][2]string{{"now", "deadline"}, {"cancel", "now"}, {"cancel", "deadline"}, {"cancel", "reboot"}, {"cancel", "stop"}} {
		if err := cli.RejectBoth(c, pair[0], pair[1]); err != nil {
			return err
		}
	}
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

// repairDevice orders a repair and shows its steps. On a terminal, repairDevice asks
// whether the services in the way may be stopped.
func repairDevice(ctx context.Context, a *cli.App, cl *client.Client, ref string, f *deviceRepairFlags) error {
	if f.request.Reboot {
		if err := warnOfOnlyServer(ctx, a, cl, ref); err != nil {
			return err
		}
	}
	d, err := cl.Devices.DoWith(ctx, ref, "repair", f.request)
	if err != nil {
		return err
	}
	if d.RepairOrder == nil {
		return fmt.Errorf("%s has left the cluster", d.Name)
	}
	if f.detach {
		return a.PrintResult(d, d.UUID, "%s is being repaired: %s", d.Name, d.RepairOrder.Message)
	}
	if d, err = followRepair(ctx, a, cl, d); err != nil {
		return err
	}
	switch o := d.RepairOrder; {
	case o.Step == gpu.RepairSucceeded:
		return a.PrintResult(d, d.UUID, "%s is repaired: %s%s", d.Name, o.Message, describeRemainingProblem(d))
	case o.Step == gpu.RepairCanceled:
		return fmt.Errorf("the repair of %s was %s", d.Name, o.Message)
	case len(o.NeededServices) > 0 && a.IsInteractive():
		if a.Confirm("Stop %s during the reset, and start them again?", strings.Join(o.NeededServices, ", ")) == nil {
			f.request.StopServices = slices.Concat(o.StopServices, o.NeededServices)
			return repairDevice(ctx, a, cl, d.UUID, f)
		}
	}
	return fmt.Errorf("the repair of %s has failed, and the GPU gets no runs: %s", d.Name, d.RepairOrder.Message)
}

// warnOfOnlyServer says what a reboot means if the host of a GPU is the only server.
func warnOfOnlyServer(ctx context.Context, a *cli.App, cl *client.Client, ref string) error {
	d, err := cl.Devices.Get(ctx, ref)
	if err != nil {
		return err
	}
	all, err := cli.ListAll(ctx, cl.Nodes, client.ListOptions{})
	servers := slices.DeleteFunc(all, func(n model.Node) bool { return n.Role != model.NodeServer })
	if len(servers) == 1 && servers[0].ID == d.Node {
		a.PrintNote("%s is the only server: during its reboot, the cluster doesn't answer, and starts no runs", servers[0].Name)
	}
	return err
}

// followRepair prints the steps of a repair until its end. Errors of the connection don't end the wait, because the
// repair may reboot the server.
func followRepair(ctx context.Context, a *cli.App, cl *client.Client, d *gpu.Device) (*gpu.Device, error) {
	tick := time.NewTicker(time.Second / 2)
	defer tick.Stop()
	shown, message := "", d.RepairOrder.Message
	for d.RepairOrder.IsActive() {
		if message != shown {
			a.PrintNote("%s: %s", d.Name, message)
			shown = message
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("interrupted: the repair of %s goes on, and berth admin device get %[1]s shows it", d.Name)
		case <-tick.C:
		}
		now, err := cl.Devices.Get(ctx, d.UUID)
		switch {
		case err != nil && slices.Contains([]model.Code{model.CodeNotFound, model.CodeUnauthorized, model.CodeDenied}, model.ErrorOf(err).Code):
			return nil, err
		case err != nil:
			message = "the cluster doesn't answer, and the repair goes on"
		case now.RepairOrder != nil && !now.RepairOrder.Since.Before(d.RepairOrder.Since): // another server may lag behind
			d, message = now, now.RepairOrder.Message
		}
	}
	return d, nil
}

// describeRemainingProblem returns why a GPU takes no runs after the end of its repair; empty: the GPU takes runs.
func describeRemainingProblem(d *gpu.Device) string {
	if d.State != gpu.Unavailable || d.Reason == gpu.ReasonUnusable {
		return ""
	}
	return "; it takes no runs yet: " + d.Message
}

// repairText returns the latest repair of a GPU; empty: there was none.
func repairText(d *gpu.Device) string {
	o := d.RepairOrder
	if o == nil {
		return ""
	}
	return fmt.Sprintf("%s (%s, ordered by %s): %s", o.Step, words.Time(o.Since), o.By, o.Message)
}
