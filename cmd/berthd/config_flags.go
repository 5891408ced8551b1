package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/daemon/config"
	"berth/internal/message"
	"berth/internal/webproxy"
)

// runFunc is the body of a command that needs the configuration.
type runFunc func(*cobra.Command, config.Config) error

// withConfig sets up cmd to load the configuration and call run. The command accepts a flag for every config key, but
// its help only lists --data-dir, so that the command's own flags are easy to find.
func withConfig(cmd *cobra.Command, run runFunc) *cobra.Command {
	addConfigFlags(cmd)
	for _, k := range config.Keys(new(config.Config)) {
		cmd.Flags().Lookup(k.Flag()).Hidden = k.Path != "data_dir"
	}
	cmd.Flags().Lookup("config").Usage += "; override its values with the same flags as berthd run"

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		load := configLoader(cmd)
		c, err := load()
		if err != nil {
			return err
		}

		webproxy.SetDefault(webproxy.FromVariables(c.Env)) // a recovery may have to reach a bucket
		return run(cmd, c)
	}
	return cmd
}

// addConfigFlags adds --config to cmd, along with a flag for each config key.
func addConfigFlags(cmd *cobra.Command) {
	cmd.Flags().String("config", config.DefaultFile, "path to the TOML config file")
	for _, k := range config.Keys(new(config.Default())) {
		cmd.Flags().String(k.Flag(), k.String(), k.Description())
		cmd.Flags().Lookup(k.Flag()).Hidden = k.Hidden
	}
}

// configLoader returns a function that loads the configuration and applies cmd's flags to it. "berthd run" calls that
// function at startup and again for each reload.
func configLoader(cmd *cobra.Command) func() (config.Config, error) {
	flags := map[string]string{} // only the flags given on the command line
	cmd.Flags().Visit(func(f *pflag.Flag) { flags[f.Name] = f.Value.String() })
	path := cmd.Flags().Lookup("config").Value.String()
	fileRequired := cmd.Flags().Changed("config")

	return func() (config.Config, error) {
		// Once the file has been seen, it must keep existing. Otherwise a reload would silently reset every setting
		// to its default.
		if _, err := os.Stat(path); err == nil {
			fileRequired = true
		}

		c, err := config.Load(version, path, fileRequired, os.LookupEnv, flags)
		if err == nil {
			return c, nil
		}

		// The example config of format 0 is invalid now. Its operator must see the upgrade steps before she fixes the
		// file and restarts berthd, because they begin with the old berthd.
		if refusal := refuseFormat0(c.DataDir); refusal != nil {
			return c, fmt.Errorf("%s\n\n%w", strings.Join(message.Of(err).Lines(), "\n"), refusal)
		}
		return c, err
	}
}
