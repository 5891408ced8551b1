package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// This file refuses the flags that many commands share, wherever they would have no effect.

// checkTimeout refuses --timeout if the command won't wait. People take it for a job's time limit or, as in docker
// stop, for a grace period.
func checkTimeout(c *cobra.Command) error {
	f := c.Flags()
	if !f.Changed("timeout") {
		return nil
	}
	isOn := func(name string) bool { return f.Lookup(name).Value.String() == "true" }

	for _, name := range []string{"wait", "watch", "follow"} {
		if f.Lookup(name) != nil && !isOn(name) {
			return Usagef("--timeout requires --%s", name)
		}
	}
	for _, name := range []string{"detach", "no-start"} {
		if f.Lookup(name) != nil && isOn(name) {
			return Usagef("--timeout and --%s can't be combined: --timeout only limits how long the command waits", name).
				Advise("To limit how long it runs, use --max-duration")
		}
	}
	return nil
}

// workspaceFlagUsers are the commands that accept --workspace although they aren't about one workspace. They either
// use it as a default, or only show the cluster that the workspace is in.
var workspaceFlagUsers = []string{
	"login", "reservation create",
	"ls", "get", "status", "queue", "orphans", "whoami", "version",
}

// checkWorkspaceApplies refuses --workspace if the command would act on another workspace, or on all of them.
func (a *App) checkWorkspaceApplies(c *cobra.Command, args []string) error {
	if !c.Flags().Changed("workspace") || c.HasSubCommands() || c.Name() == "help" {
		return nil
	}

	at := slices.IndexFunc(argumentsOf(c), func(placeholder string) bool {
		return slices.Contains([]string{"SLUG", "WORKSPACE"}, strings.Trim(placeholder, "[]"))
	})
	if at >= 0 {
		if at < len(args) && args[at] != a.workspace {
			return Usagef("workspace specified twice: %s and --workspace %s", args[at], a.workspace)
		}
		return nil
	}

	isThisCommand := func(name string) bool { return strings.HasSuffix(c.CommandPath(), " "+name) }
	if ScopeOf(c) == ScopeWorkspace || slices.ContainsFunc(workspaceFlagUsers, isThisCommand) {
		return nil
	}

	err := Usagef("--workspace doesn't apply: %q isn't limited to one workspace", c.CommandPath())
	if c.Name() == "kill-switch" {
		return err.Advise("To use a workspace's kill switch: `berth workspace kill-switch %s %s`",
			args[0], LocalQuote(a.workspace))
	}
	return err.Advise("Run the command again without -w")
}

// SetTextOnly makes commands refuse the output formats that are meant for scripts, because they print no objects. Each
// path names a command, such as "context use".
func SetTextOnly(root *cobra.Command, paths ...string) {
	annotate(root, OutputsAnnotation, "table wide", paths)
}
