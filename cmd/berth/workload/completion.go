package workload

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// FlagCompletions returns the shell completion functions for flag values, keyed by flag name.
func FlagCompletions(a *cli.App) map[string]cobra.CompletionFunc {
	nodes := a.Complete(cli.NodeNames)
	return map[string]cobra.CompletionFunc{
		"template": a.Complete(templateNames),
		"share":    a.Complete(shareNames),
		"volume":   a.Complete(detachedVolumeNames),
		"project":  a.Complete(cli.ProjectTitles),
		"var":      completeVariables(a),
		"secret":   a.Complete(cli.SecretNames),
		"env":      cobra.NoFileCompletions,
		"instance": a.Complete(cli.InstanceNames),
		"run":      a.Complete(runIDs),
		"node":     nodes,
		"nodes":    nodes,
	}
}

// completeVariables completes the variables of the template given with --template, or else of the default job
// template.
func completeVariables(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
		template := cmp.Or(c.Flag("template").Value.String(), defaultJobTemplate)
		listVariables := func(ctx context.Context, cl *client.Client) ([]string, error) {
			t, err := cl.Templates.Get(ctx, template)
			if err != nil {
				return nil, err
			}
			return output.Map(t.Variables, func(v model.Variable) string { return v.Name + "=" }), nil
		}

		names, directive := a.Complete(listVariables)(c, nil, prefix)
		return names, directive | cobra.ShellCompDirectiveNoSpace
	}
}

// completeCopyPath completes an argument of berth cp with instance names and the files in the working directory. The
// files have to be listed here, because shells don't add file names to a program's suggestions. Once the argument
// contains a slash or colon, completion is left to the shell.
func completeCopyPath(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if strings.ContainsAny(prefix, `/\:`) {
			return nil, cobra.ShellCompDirectiveDefault
		}

		names, _ := a.Complete(cli.InstanceNames)(c, nil, prefix)
		instanceRoots := output.Map(names, func(name string) string { return name + ":/" })

		entries, _ := os.ReadDir(a.Env.Path(".")) // completion has no way to report an error
		files := output.Map(entries, os.DirEntry.Name)

		// Only suggest names that a shell reads literally.
		files = slices.DeleteFunc(files, func(file string) bool { return !model.IsPlain(file) })
		return append(instanceRoots, files...), cobra.ShellCompDirectiveNoSpace
	}
}
