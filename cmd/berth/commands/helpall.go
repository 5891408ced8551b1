package commands

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// For a command with many flags, --help shows only a summary and the common flags, and --help-all shows everything.
const (
	helpAll = "help-all"
	// fewFlags is the largest number of flags that --help lists in full.
	fewFlags = 15
	// helpWidth is the column at which flag descriptions wrap.
	helpWidth = 110
)

// flagSubjects groups the flags in --help-all. Flags that aren't listed come last.
var flagSubjects = []struct{ title, flags string }{
	{"Container", "image pull template var entrypoint env env-file secret"},
	{"Resources", "gpus gpu-type gpu-memory gpu-fraction cpus memory shm-size pids-limit open-files"},
	{"Files", "upload follow-links share cache storage storage-policy volume"},
	{"Network and access", "api ports access"},
	{"Scheduling", "on pools after priority preemptible restart"},
	{"Time limits", "max-duration idle-timeout idle-default lifetime stop-grace"},
	{"Arrays and multi-node jobs", "sweep array max-parallel budget gang launcher"},
	{"Budgets", "daily-budget monthly-budget spending-limit"},
	{"Metadata", "name description project"},
}

// addHelpAll adds --help-all to c and to each of its subcommands that has too many flags for --help.
func addHelpAll(c *cobra.Command) {
	for _, sub := range c.Commands() {
		addHelpAll(sub)
	}

	count := 0
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			count++
		}
	})

	if count > fewFlags {
		c.Flags().BoolFunc(helpAll, "show the full help, with all flags", func(string) error {
			// Act as if --help had been given, so that cobra calls the help function instead of running the command.
			c.InitDefaultHelpFlag()
			return c.Flags().Set("help", "true")
		})
	}
}

// writeShortHelp shows the first paragraph of the description, and the flags that the examples use.
func writeShortHelp(w io.Writer, c *cobra.Command) {
	summary, _, _ := strings.Cut(cmp.Or(c.Long, c.Short), "\n\n")
	writeUsage(w, c, summary)

	used := strings.Fields(c.Example)
	writeFlags(w, "Common flags", c.LocalFlags(), func(f *pflag.Flag) bool {
		usesShorthand := f.Shorthand != "" && slices.Contains(used, "-"+f.Shorthand)
		return usesShorthand || slices.Contains(used, "--"+f.Name)
	})

	fmt.Fprintf(w, "\nFor all flags and more details: %s --%s\n", c.CommandPath(), helpAll)
}

// writeFullHelp shows the whole description and all flags, grouped by subject.
func writeFullHelp(w io.Writer, c *cobra.Command) {
	writeUsage(w, c, cmp.Or(c.Long, c.Short))

	var listed []string
	for _, subject := range flagSubjects {
		names := strings.Fields(subject.flags)
		listed = append(listed, names...)
		writeFlags(w, subject.title, c.LocalFlags(), func(f *pflag.Flag) bool { return slices.Contains(names, f.Name) })
	}

	writeFlags(w, "Other flags", c.LocalFlags(), func(f *pflag.Flag) bool { return !slices.Contains(listed, f.Name) })
	writeFlags(w, "Global flags", c.InheritedFlags(), func(*pflag.Flag) bool { return true })
}

func writeUsage(w io.Writer, c *cobra.Command, description string) {
	fmt.Fprintf(w, "%s\n\nUsage:\n  %s\n\nExamples:\n%s\n", description, c.UseLine(), c.Example)
}

// writeFlags writes a section with the selected flags, unless it would be empty.
func writeFlags(w io.Writer, title string, flags *pflag.FlagSet, isSelected func(*pflag.Flag) bool) {
	var selected pflag.FlagSet
	flags.VisitAll(func(f *pflag.Flag) {
		if isSelected(f) {
			selected.AddFlag(f)
		}
	})
	if selected.HasAvailableFlags() {
		fmt.Fprintf(w, "\n%s:\n%s", title, selected.FlagUsagesWrapped(helpWidth))
	}
}
