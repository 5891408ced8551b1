package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// CommandHints says what to use instead of a command that berth doesn't have. Each key is the words after "berth", and
// the longest match wins. A key can also end in a flag that the command doesn't have, if another command does that job.
// Slurm's commands are in SlurmCommands.
var CommandHints = map[string]string{
	// Commands that people know from docker, kubectl, SkyPilot, gh and other tools.
	"rerun":        againHint,
	"retry":        againHint,
	"apply":        "berth up -f FILE",
	"create":       upHint,
	"launch":       upHint,
	"compose":      fileHint,
	"submit":       "berth run NAME -- COMMAND",
	"job run":      "berth run NAME -- COMMAND",
	"job submit":   submitHint,
	"job create":   submitHint,
	"job launch":   submitHint,
	"job queue":    jobsHint,
	"cancel":       stopHint,
	"down":         stopHint,
	"kill":         stopHint,
	"pause":        stopHint,
	"job cancel":   stopHint,
	"resume":       "berth start NAME",
	"unpause":      "berth start NAME",
	"rollout":      "berth restart NAME",
	"prune":        "berth job prune or berth volume prune",
	"autostop":     "berth set NAME --idle-timeout 2h",
	"describe":     getHint,
	"inspect":      getHint,
	"env":          getHint,
	"why":          getHint,
	"history":      runsHint,
	"open":         "berth ui NAME",
	"port":         urlHint,
	"list":         "berth ps",
	"container":    "berth ps",
	"attach":       "berth logs -f NAME",
	"connect":      "berth shell NAME",
	"enter":        "berth shell NAME",
	"debug":        "berth shell NAME",
	"forward":      "berth port-forward NAME PORT",
	"expose":       "berth port-forward NAME PORT",
	"serve":        "berth up NAME --image IMAGE --ports 8000 to run a server with a URL",
	"rsync":        copyHint,
	"upload":       copyHint,
	"download":     "berth cp NAME:PATH DIR or berth job results NAME",
	"results":      "berth job results NAME",
	"storage":      "berth volume ls or berth share ls",
	"edit":         setHint,
	"patch":        setHint,
	"scale":        "berth set NAME --gpus 2",
	"rename":       "berth set NAME --name NEW",
	"extend":       keepHint,
	"handover":     transferHint,
	"hand-over":    transferHint,
	"chown":        transferHint,
	"build":        buildHint,
	"image build":  buildHint,
	"commit":       "berth image save NAME IMAGE",
	"pull":         pullHint,
	"import":       "berth image import FILE",
	"load":         "berth image import FILE",
	"rmi":          "berth image rm NAME",
	"push":         "berth image import FILE, where FILE is an archive from docker save",
	"info":         "berth status",
	"cluster-info": "berth status",
	"check":        "berth admin doctor",
	"dashboard":    "berth ui",
	"browse":       "berth ui",
	"stats":        "berth top",
	"nvidia-smi":   "berth top",
	"gpus":         "berth top",
	"show-gpus":    "berth admin device ls",
	"cost":         "berth usage",
	"cost-report":  "berth usage",
	"quota":        "berth workspace usage",
	"reserve":      reserveHint,
	"nodes":        "berth admin node ls",
	"cordon":       "berth admin node cordon NODE",
	"uncordon":     "berth admin node uncordon NODE",
	"drain":        "berth admin node drain NODE",
	"auth":         "berth login, berth logout or berth whoami",
	"config":       "berth context ls",
	"context rm":   logoutHint,

	"set --lifetime": "to postpone deletion, use " + keepHint,
}

const (
	againHint    = "berth start NAME to rerun a job with its files, or berth run --like NAME for a new job with the same code"
	buildHint    = "the setup key in berth.yaml (see berth up --help), or berth image save NAME IMAGE"
	copyHint     = "berth cp PATH NAME: to copy files into an instance, or berth run --upload . for a job"
	fileHint     = "a berth.yaml file in your project (see berth up --help)"
	getHint      = "berth get NAME"
	jobsHint     = "berth ps -a --kind job"
	keepHint     = "berth keep NAME --for 4h, or berth keep NAME to keep it until you delete it"
	logoutHint   = "berth logout CONTEXT"
	pullHint     = "berth image pull IMAGE"
	reserveHint  = "berth admin reservation create GPUS"
	runsHint     = "berth get NAME for the runs of one instance or job, or berth ps --runs for all"
	setHint      = "berth set NAME --memory SIZE"
	stopHint     = "berth stop NAME"
	submitHint   = "berth run -d NAME -- COMMAND"
	transferHint = "berth transfer NAME --to USER"
	upHint       = "berth up NAME"
	urlHint      = "berth get NAME, with --show-secrets for tokens"
)

// showHelp runs when a command group is called without a subcommand. Someone who types a plural, such as
// "berth images", expects a list, so in that case showHelp suggests the list command instead of printing the help.
func showHelp(c *cobra.Command, _ []string) error {
	list := listCommandOf(c)
	calledAsPlural := c.HasParent() && strings.HasSuffix(c.CalledAs(), "s")
	if calledAsPlural && list != "" {
		return Usagef("%s requires a subcommand", c.CommandPath()).Advise("To list %s: `%s`", c.CalledAs(), list)
	}
	return c.Help()
}

// checkCommandExists returns an error with a hint if the command line names an unknown command. It runs before cobra,
// which would complain about an unknown flag instead, or even succeed if --help is given.
func checkCommandExists(root *cobra.Command, args []string) error {
	typed := withoutFlags(args)
	for len(typed) > 0 && typed[0] == "help" {
		typed = typed[1:]
	}

	c, rest, _ := root.Find(typed) // can't fail, because the root accepts any arguments
	if len(rest) == 0 || !c.HasSubCommands() || strings.HasPrefix(rest[0], cobra.ShellCompRequestCmd) {
		return nil
	}
	return Usagef("unknown command %q for %q", rest[0], c.CommandPath()).Advise("%s", suggestCommand(c, rest))
}

// withoutFlags returns the positional arguments before "--". Like cobra, it assumes that an unknown flag takes a value.
func withoutFlags(args []string) (words []string) {
	for i := 0; i < len(args); i++ {
		arg := args[i]
		switch {
		case arg == "--":
			return words
		case !strings.HasPrefix(arg, "-"):
			words = append(words, arg)
		case takesNextArgument(arg):
			i++
		}
	}
	return words
}

// takesNextArgument reports whether a flag, as typed, is followed by its value in a separate argument.
func takesNextArgument(flag string) bool {
	switch flag {
	case "-h", "--help", "-v", "--version", "--no-headers":
		return false
	}
	if strings.Contains(flag, "=") {
		return false
	}

	// A longer argument with a single hyphen, such as -ojson, already includes its value.
	return strings.HasPrefix(flag, "--") || len(flag) == len("-o")
}

// suggestCommand returns the advice to give when words[0] isn't a subcommand of group.
func suggestCommand(group *cobra.Command, words []string) string {
	if hint := findCommandHint(group, words); hint != "" {
		return "Use " + hint
	}

	// There is no hint, so check for a typo.
	group.SuggestionsMinimumDistance = 2
	if near := group.SuggestionsFor(words[0]); len(near) > 0 {
		return "Did you mean " + strings.Join(near, " or ") + "?"
	}

	// As a last resort, list the group's commands.
	var names []string
	for _, sub := range group.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	return "Available commands: " + strings.Join(names, ", ")
}

// findCommandHint returns what to use instead of words[0], which isn't a subcommand of group, or "" if there is no
// hint. It tries the most specific lookups first, and each cmp.Or keeps a hint that has already been found.
func findCommandHint(group *cobra.Command, words []string) string {
	// Try the group's path, without "berth", followed by up to two of the unknown words.
	path := strings.Fields(group.CommandPath())[1:]
	typed := slices.Concat(path, words[:min(2, len(words))])
	hint := CommandHints[strings.Join(typed, " ")]

	// "berth job VERB" may have a hint of its own, or stand for another command, as "berth job stop" does for
	// "berth stop".
	if typed[0] == "job" && len(typed) > 1 {
		hint = cmp.Or(hint, CommandHints[typed[0]+" "+typed[1]], findElsewhere(group.Root(), typed[1]))
	}

	// Try the path followed by only the first unknown word.
	upToFirstUnknown := strings.Join(typed[:len(path)+1], " ")
	hint = cmp.Or(hint, CommandHints[upToFirstUnknown])

	// A word right after "berth" may be a Slurm command, or one that belongs under "berth admin".
	if !group.HasParent() {
		hint = cmp.Or(hint, SlurmCommands[words[0]], findElsewhere(group, words[0]))
	}
	return hint
}

// findElsewhere looks for a command called name directly under "berth" or "berth admin". It returns the command's
// path, or "" if there is none.
func findElsewhere(root *cobra.Command, name string) string {
	for _, path := range [][]string{{name}, {"admin", name}} {
		other, rest, _ := root.Find(path) // can't fail, because the root and groups accept any arguments
		if len(rest) == 0 && other.IsAvailableCommand() {
			return other.CommandPath()
		}
	}
	return ""
}
