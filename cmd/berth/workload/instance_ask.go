package workload

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

func instanceAskCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "ask NAME",
		Short: "Ask the owner of a running instance whether it is still needed",
		Long: `Asks the owner of a running instance whether the instance is still needed, for example
because its GPUs are idle. The owner gets a notification and sees the question on the page.
Nothing is stopped. One question an hour is possible for each instance.`,
		Example: "  berth instance ask figures",
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			inst, err := cl.Instances.Do(c.Context(), args[0], "ask")
			if err != nil {
				return err
			}
			return a.PrintResult(inst, inst.Name, "%s was asked whether %s is still needed", inst.Owner, inst.Name)
		}),
	}
}

// askText says who has asked the owner of an instance, and when. ask may be nil.
func askText(ask *model.Ask) string {
	if ask == nil {
		return ""
	}
	return ask.By + ", " + output.Time(ask.At)
}
