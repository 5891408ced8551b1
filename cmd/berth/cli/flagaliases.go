package cli

import (
	"cmp"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagSynonyms maps abbreviated, singular and other alternative flag names to the names shown in the help. A synonym
// means the same flag in every command.
var flagSynonyms = map[string]string{
	"gpu":     "gpus",
	"cpu":     "cpus",
	"mem":     "memory",
	"disk":    "storage",
	"port":    "ports",
	"publish": "ports",
}

// FlagName returns the canonical name of a flag, given that name or a synonym.
func FlagName(name string) string { return cmp.Or(flagSynonyms[name], name) }

func normalizeFlag(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	return pflag.NormalizedName(FlagName(name))
}

// flagAliasGroups lists groups of flag names that different commands, or other tools, use for the same thing. Unlike in
// flagSynonyms, the name shown in the help depends on the command.
var flagAliasGroups = [][]string{
	{"stdin", "interactive"},
	{"tail", "last"},
	{"status", "state", "phase"},
	{"file", "from-file"},
	{"dir", "workdir"},
	{"policy", "storage-policy"},
	{"node", "nodes"},
}

// aliasAnnotation holds the name of the flag that a hidden alias stands for.
const aliasAnnotation = "alias-of"

// addFlagAliases looks for flags of c that appear in flagAliasGroups, and adds the other names in each group as hidden
// aliases.
func addFlagAliases(c *cobra.Command) {
	f := c.Flags()
	for _, names := range flagAliasGroups {
		at := slices.IndexFunc(names, func(name string) bool { return f.Lookup(name) != nil })
		if at < 0 {
			continue
		}

		original := names[at]
		for _, name := range names {
			if f.Lookup(name) != nil {
				continue
			}

			f.Func(name, "", func(value string) error { return f.Set(original, value) })
			alias := f.Lookup(name)
			alias.Hidden = true
			alias.Annotations = map[string][]string{aliasAnnotation: {original}}
			alias.NoOptDefVal = f.Lookup(original).NoOptDefVal // so that an alias of a boolean flag needs no value
		}
	}
}
