package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/daemon/config"
	"berth/internal/message"
)

// emptyAdvice explains an empty value, which berthd refuses instead of falling back on a default, such as the latest
// snapshot.
const emptyAdvice = "If you used a shell variable, check that it's set"

// execute checks a command line, and runs the command below root that it names.
func execute(ctx context.Context, root *cobra.Command, line []string) error {
	root.SetArgs(line)
	root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		return refuseIgnoredWords(cmd, args, line)
	}
	return root.ExecuteContext(ctx)
}

// refuseIgnoredWords returns an error if a part of the command line would be lost or taken for something else. line is
// the whole command line, and args are cmd's positional arguments.
func refuseIgnoredWords(cmd *cobra.Command, args, line []string) error {
	if cmd.Name() == cobra.ShellCompRequestCmd {
		return nil
	}

	// A setting's value may be empty, or be a negative number after "--".
	names := args
	if strings.HasSuffix(cmd.Use, " VALUE") {
		names = args[:len(args)-1]
	}
	if slices.Contains(names, "") {
		return message.Errorf("%s got an empty argument", cmd.CommandPath()).Advise(emptyAdvice)
	}
	if dash := cmd.ArgsLenAtDash(); dash > 0 && dash < len(names) {
		return fmt.Errorf("unexpected argument %q after --", names[dash])
	}

	// Parse the flags again, because pflag only keeps the last value of each.
	_, flags, err := cmd.Root().Find(line)
	if err != nil {
		return err
	}
	values := map[string]string{}
	return cmd.Flags().ParseAll(flags, func(f *pflag.Flag, value string) error {
		earlier, repeated := values[f.Name]
		values[f.Name] = value
		return checkFlagValue(f, value, repeated && earlier != value)
	})
}

// checkFlagValue refuses an empty value, and one that replaces an earlier value of the same flag.
func checkFlagValue(f *pflag.Flag, value string, replaces bool) error {
	// The flag of a setting overrides the file and earlier flags, and an empty value turns the setting off. But the
	// items of a list are meant to add up.
	keys := config.Keys(new(config.Config))
	if at := slices.IndexFunc(keys, func(k config.Key) bool { return k.Flag() == f.Name }); at >= 0 {
		if _, isList := keys[at].Value.Interface().([]string); isList && replaces {
			return message.Errorf("--%s specified twice", f.Name).Advise("Separate the values with commas")
		}
		return nil
	}

	if value == "" {
		return message.Errorf("--%s can't be empty", f.Name).Advise(emptyAdvice)
	}

	// Like a setting's flag, --config can override the one in a unit file or a wrapper script.
	_, isList := f.Value.(pflag.SliceValue)
	if replaces && !isList && f.Value.Type() != "bool" && f.Name != "config" {
		return fmt.Errorf("--%s specified twice", f.Name)
	}
	return nil
}
