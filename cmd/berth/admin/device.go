package admin

import (
	"context"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/gpu"
)

func DeviceCommand(a *cli.App) *cobra.Command {
	return a.Group("device", "Show GPUs, their health and their holders; drain and repair GPUs", []string{"devices", "dev", "gpu", "gpus"}, deviceNames,
		deviceListCommand(a), deviceGetCommand(a), deviceDrainCommand(a), deviceEnableCommand(a),
		deviceRepairCommand(a), deviceClearCommand(a), deviceForgetCommand(a),
		cardListCommand(a), cardHistoryCommand(a), cardExportCommand(a))
}

func deviceListCommand(a *cli.App) *cobra.Command {
	var o client.ListOptions
	c := cli.ListCommand(a, cobra.Command{
		Short: "List GPUs with state, health and holder",
		Long: `Lists GPUs by node and index. States: free (can be allocated), reserved (free only
for the holder of a reservation), held (allocated to a run), releasing (the run has
ended; the node hasn't confirmed yet that its processes are gone), stuck (the node
can't confirm that), unavailable (no run can start: see PROBLEM, or the node is set to
take no runs).

All commands take a GPU by its name, such as gpu-1/3 (a MIG slice: gpu-1/3:0), by its
node and PCI address, such as gpu-1/0000:3b:00.0, or by its UUID. An index can change
when the node boots.

-o wide also shows the UUIDs, and what to do about a problem.`,
		Example: `  berth admin device ls
  berth admin device ls --node gpu-1 --state free`,
	}, func(ctx context.Context, cl *client.Client) ([]gpu.Device, error) { return cli.AllDevices(ctx, cl, o) }, deviceView)
	c.Flags().StringVar(&o.Node, "node", "", "only GPUs of this node")
	c.Flags().Var(quantity.WordFlag(&o.State, "free", "reserved", "held", "releasing", "stuck", "unavailable"), "state",
		"only GPUs in this state: free, reserved, held, releasing, stuck or unavailable")
	return c
}

func deviceGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:     "get GPU",
		Short:   "Show one GPU",
		Example: `  berth admin device get gpu-1/3`,
	}, cli.Devices.Get, deviceView)
}

var deviceNames = cli.Devices.All().Names(func(d *gpu.Device) string { return d.Name })

func deviceClearCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "clear GPU...",
		Short: "Use GPUs again after a repair",
		Long: `Ends the faults that the driver has reported as events, such as an Xid. The command
repairs nothing. It is needed after you have reset a GPU by hand if the driver is older
than R555, because such drivers don't report that a GPU works again. After berth admin device
repair, a reboot or a reload of the driver, the command isn't needed. Faults that the
driver still reports don't end.

On a GPU without another fault, the command accepts an intended change as normal: fewer
NVLinks, a lower power limit, ECC turned off, or a narrower PCIe slot.

The command also forgets a failed test, and accepts a slow GPU as normal. A node with
automatic tests then tests the GPU before its next run.`,
		Example: `  berth admin device clear gpu-1/3`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			for _, ref := range args {
				d, err := cl.Devices.Do(c.Context(), ref, "clear")
				if err != nil {
					return err
				}
				a.PrintLine("%s: earlier faults end as soon as its node has received the order", d.NameOn(cli.NewNameResolver(c.Context(), cl).Node(d.Node)))
			}
			return nil
		}),
	}
}

func deviceForgetCommand(a *cli.App) *cobra.Command {
	return cli.DeleteCommand(a, cobra.Command{
		Use:     "forget GPU...",
		Aliases: []string{"rm", "remove"},
		Short:   "Remove GPUs that were taken out of their nodes from the list",
		Long: `Removes GPUs that the driver of their node doesn't list any more, and ends the warnings
about them. A GPU that the driver lists or that a run holds can't be removed.`,
		Example: `  berth admin device forget GPU-11111111-2222-3333-4444-555555555555`,
	}, cli.Devices, "GPU %s removed")
}
