package admin

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/gpu"
)

// DeviceCommand returns the "berth admin device" command group.
func DeviceCommand(a *cli.App) *cobra.Command {
	return a.Group("device", "Inspect, drain and repair GPUs", []string{"devices", "dev", "gpu", "gpus"}, deviceNames,
		deviceListCommand(a), deviceGetCommand(a), deviceDrainCommand(a), deviceEnableCommand(a),
		deviceRepairCommand(a), deviceClearCommand(a), deviceForgetCommand(a))
}

func deviceListCommand(a *cli.App) *cobra.Command {
	var o client.ListOptions
	fetch := func(ctx context.Context, cl *client.Client) ([]gpu.Device, error) {
		return cli.AllDevices(ctx, cl, o)
	}

	c := cli.ListCommand(a, cobra.Command{
		Short: "List GPUs with their state and health",
		Long: `List GPUs with their state, their health and what's using them. Add -o wide to see UUIDs
and suggested fixes.

States:
  free         available
  reserved     available only to the reservation holder
  held         allocated to a run
  releasing    the run finished; waiting for the node to confirm its processes exited
  stuck        the node can't confirm that the run's processes exited
  unavailable  not schedulable (see PROBLEM), or the node is set to --runs off

You can refer to a GPU by name (gpu-1/3, or gpu-1/3:0 for a MIG slice), by PCI address
(gpu-1/0000:3b:00.0) or by UUID. The index in the name can change when the node reboots.`,
		Example: `  berth admin device ls
  berth admin device ls --node gpu-1 --state free`,
	}, fetch, deviceView)

	c.Flags().StringVar(&o.Node, "node", "", "filter by node")
	state := quantity.WordFlag(&o.State, "free", "reserved", "held", "releasing", "stuck", "unavailable")
	c.Flags().Var(state, "state",
		"filter by state: free, reserved, held, releasing, stuck or unavailable")
	return c
}

func deviceGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:     "get GPU",
		Short:   "Show details of a GPU",
		Example: `  berth admin device get gpu-1/3`,
	}, cli.Devices.Get, deviceView)
}

// deviceNames lists the names of all GPUs for shell completion.
var deviceNames = cli.Devices.All().Names(func(d *gpu.Device) string { return d.Name })

func deviceClearCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "clear GPU...",
		Short: "Clear GPU faults after a manual repair",
		Long: `Clear faults that the driver reported as events, such as Xid errors. This doesn't repair
anything: faults that the driver still reports remain.

Use it after resetting a GPU manually on a driver older than R555, which doesn't report
recovery. You don't need it after a reboot, a driver reload or berth admin device repair.

If the GPU has no other fault, this also accepts an intentional change as the new baseline:
fewer NVLinks, a lower power limit, ECC turned off, or a narrower PCIe slot.

It also clears a failed health check and accepts the GPU's current speed as normal. If automatic health
checks are on, the node checks the GPU again before its next run.`,
		Example: `  berth admin device clear gpu-1/3`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			if err := checkDeviceAction(c.Context(), cl, args, "clear", nil); err != nil {
				return err
			}

			for _, ref := range args {
				d, err := cl.Devices.Do(c.Context(), ref, "clear")
				if err != nil {
					return err
				}
				nodeName := cli.NewNameResolver(c.Context(), cl).Node(d.Node)
				if err := a.PrintResult(d, d.UUID, "clearing faults on %s", d.NameOn(nodeName)); err != nil {
					return err
				}
			}
			return nil
		}),
	}
}

func deviceForgetCommand(a *cli.App) *cobra.Command {
	return cli.DeleteCommand(a, cobra.Command{
		Use:     "forget GPU...",
		Aliases: []string{"rm", "remove"},
		Short:   "Forget GPUs that were physically removed",
		Long: `Forget GPUs that the driver no longer detects, and clear their warnings. You can't forget
a GPU that's still detected or allocated to a run.`,
		Example: `  berth admin device forget GPU-11111111-2222-3333-4444-555555555555`,
	}, cli.Devices, "GPU %s removed")
}

// checkDeviceAction returns an error unless an action would succeed for all of the GPUs. request may be nil.
func checkDeviceAction(ctx context.Context, cl *client.Client, refs []string, action string, request any) error {
	return cli.CheckAll(ctx, cl, refs, func(ctx context.Context, ref string) error {
		_, err := cl.Devices.DoWith(ctx, ref, action, request)
		return err
	})
}
