package cli

import (
	"cmp"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// foreignCommands maps commands of docker, kubectl and similar programs to the commands of
// berth with the same purpose. SlurmCommands has the commands of Slurm.
var foreignCommands = map[string]string{
	"again": againHint, "rerun": againHint, "retry": againHint, "down": "berth stop NAME", "apply": "berth up -f FILE",
	"attach": "berth logs -f NAME", "build": "setup: in berth.yaml (see berth up --help), or berth image save NAME IMAGE",
	"cancel": "berth stop NAME", "commit": "berth image save NAME IMAGE", "connect": "berth shell NAME",
	"cost": "berth usage", "create": "berth up NAME", "delete": "berth rm NAME", "describe": "berth get NAME",
	"enter": "berth shell NAME", "env": "berth get NAME", "forward": "berth port-forward NAME PORT",
	"history": "berth runs ls", "images": "berth image ls", "import": "berth image import FILE", "info": "berth status",
	"inspect": "berth get NAME", "kill": "berth stop NAME", "launch": "berth up NAME", "list": "berth ps",
	"load": "berth image import FILE", "nodes": "berth admin node ls", "nvidia-smi": "berth top",
	"open": "berth instance access NAME", "pause": "berth stop NAME", "port": "berth instance access NAME", "pull": "berth image pull NAME",
	"push": "berth image import FILE, on a node with the image's archive", "quota": "berth workspace usage",
	"results": "berth job results NAME", "resume": "berth start NAME", "rmi": "berth image rm NAME", "stats": "berth top", "submit": "berth run NAME -- COMMAND",
	"give": giveHint, "transfer": giveHint, "handover": giveHint, "hand-over": giveHint, "chown": giveHint,
	"update": "berth set NAME --memory SIZE", "rename": "berth set NAME --name NEW",
	"why": "berth explain NAME",
}

// formerCommands maps subcommands that people guess to the commands with their purpose.
var formerCommands = map[string]string{
	"job submit": "berth run -d NAME -- COMMAND", "job create": "berth run -d NAME -- COMMAND", "job run": "berth run NAME -- COMMAND",
	"job cancel": "berth stop NAME", "instance ls": "berth ps -a", "instance list": "berth ps -a",
	"job again": againHint, "instance create": "berth up NAME", "instance new": "berth up NAME",
}

const againHint = "berth start NAME to repeat a job with its files, or berth run --like NAME for a new job with its code"

const giveHint = "berth instance give NAME --to USER"

// flagSynonyms maps short or singular names of flags to the names in the help.
var flagSynonyms = map[string]string{"gpu": "gpus", "cpu": "cpus", "mem": "memory", "disk": "storage", "port": "ports", "publish": "ports"}

// FlagName returns the name in the help for a flag or one of its synonyms.
func FlagName(name string) string { return cmp.Or(flagSynonyms[name], name) }

func normalizeFlag(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	return pflag.NormalizedName(FlagName(name))
}

// flagAliasGroups are groups of names that different commands, or other programs, use for the same thing.
var flagAliasGroups = [][]string{
	{"stdin", "interactive"}, {"tail", "last"}, {"status", "state", "phase"}, {"file", "from-file"}, {"dir", "workdir"},
	{"policy", "storage-policy"}, {"node", "nodes"},
}

// addFlagAliases lets a command that has one flag of a group in flagAliasGroups accept the other names too.
func addFlagAliases(c *cobra.Command) {
	f := c.Flags()
	for _, names := range flagAliasGroups {
		at := slices.IndexFunc(names, func(name string) bool { return f.Lookup(name) != nil })
		if at < 0 {
			continue
		}
		original := names[at]
		for _, name := range names {
			if f.Lookup(name) == nil {
				f.Func(name, "", func(value string) error { return f.Set(original, value) })
				alias := f.Lookup(name)
				alias.Hidden = true
				alias.NoOptDefVal = f.Lookup(original).NoOptDefVal // a boolean flag needs no value
			}
		}
	}
}
