//go:build !linux

package admin

import (
	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
)

// DoctorCommand returns a hidden stub that tells the user to run the checks on a node. It exists on other systems
// because berthd's messages suggest the command.
func DoctorCommand(*cli.App) *cobra.Command {
	return &cobra.Command{
		Use:    "doctor",
		Hidden: true,
		RunE: func(*cobra.Command, []string) error {
			return cli.Usagef("doctor only runs on Linux").Advise("Run it on a cluster node")
		},
	}
}
