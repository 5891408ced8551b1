package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"berth/daemon/config"
)

// configCommand returns the "berthd config" command and its subcommands.
func configCommand() *cobra.Command {
	cmd := groupCommand("config", "Inspect or change the configuration")

	check := &cobra.Command{Use: "check", Short: "Validate the configuration and print its values", Args: cobra.NoArgs}
	withConfig(check, func(cmd *cobra.Command, c config.Config) error {
		// The package's installer leaves the old berthd running if this command fails. That berthd has to save the
		// snapshot for the upgrade.
		if err := refuseFormat0(c.DataDir); err != nil {
			return err
		}
		if err := checkConfigFiles(c); err != nil {
			return err
		}

		// Hidden keys are only printed if they differ from their defaults.
		defaults := config.Keys(new(config.Default()))
		for i, k := range config.Keys(&c) {
			if !k.Hidden || k.String() != defaults[i].String() {
				cmd.Printf("%s = %v\n", k.Path, k)
			}
		}
		return nil
	})

	keys := &cobra.Command{
		Use:   "keys",
		Short: "List config keys with their flags, environment variables and defaults",
		Args:  cobra.NoArgs,
		Run:   func(cmd *cobra.Command, _ []string) { listKeys(cmd.OutOrStdout()) },
	}

	cmd.AddCommand(check, keys, configSetCommand(), configCopyProxyCommand())
	return cmd
}

// listKeys prints each config key that isn't hidden, with its default, flag, environment variable and description.
func listKeys(w io.Writer) {
	for _, k := range config.Keys(new(config.Default())) {
		if !k.Hidden {
			fmt.Fprintf(w, "%s (default %q)\n    --%s  %s\n    %s\n",
				k.Path, k.String(), k.Flag(), k.Env(), k.Description())
		}
	}
}
