package workload

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

func downCommand(a *cli.App) *cobra.Command {
	u, remove := &upFlags{}, false
	c := &cobra.Command{
		Use:   "down",
		Short: "Stop the instance that berth.yaml describes",
		Long: `Stops your instance of this directory and releases its GPUs. All files stay; berth up
starts the instance again.`,
		Example: `  berth down
  berth down --rm     # also deletes the instance; its files are kept as its storage policy says`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			if err := u.readUpFile(); err != nil {
				return err
			}
			if err := u.setWantedName(); err != nil {
				return err
			}
			own, err := ownInstances(c.Context(), cl)
			if err != nil {
				return err
			}
			inst := u.findInstance(own)
			if inst == nil {
				return model.Errorf(model.CodeNotFound,
					"you have no instance %s of the directory %s: berth ps shows the others, and berth stop NAME stops them",
					u.name, u.folder.Path)
			}
			if remove {
				inst, err = cl.DeleteInstance(c.Context(), inst.ID)
			} else if inst, err = cl.StopInstance(c.Context(), inst.ID); err == nil {
				inst, err = waitForInstance(c.Context(), a, cl, inst.ID, "stopped", defaultWait)
			}
			if err != nil {
				return err
			}
			return a.PrintResult(inst, inst.Name, "%s", stateText(inst))
		}),
	}
	c.Flags().StringVarP(&u.typedFile, "file", "f", "", "file with the settings (default: the nearest "+upFileName+")")
	c.Flags().BoolVar(&remove, "rm", false, "delete the instance")
	c.Flags().StringVar(&u.typed.Name, "name", "", "name of the instance, if berth up had the same flag")
	return c
}
