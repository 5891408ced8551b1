package workload

import (
	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model/listing"
)

func listFilesCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "ls INSTANCE:PATH",
		Short: "List files in an instance",
		Long: `List a directory in an instance or job. Paths work as in berth cp. This also works
on a stopped instance that has a volume. Very large directories are truncated.

To list instances, use berth ps.

` + whenHelp,
		Example: `  berth ls nb:
  berth ls nb@tuesday:
  berth ls nb:/workspace -o name`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.Usagef("expected one INSTANCE:PATH, e.g. nb:/workspace").
					Advise("To list instances: `berth ps`")
			}
			return nil
		},
		ValidArgsFunction: completeCopyPath(a),
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			target := parseCopyPath(a.Env, args[0])
			if target.instance == "" {
				// berth cp would take this for a local path, but here it can only be an instance's name.
				target = copyPath{instance: args[0]}
			}
			target, err := resolveCopyPath(c.Context(), a, cl, target) // makes the path absolute
			if err != nil {
				return err
			}

			result, err := cl.Files(c.Context(), target.instance, target.path)
			if err != nil {
				return err
			}
			if a.IsMachineReadable() {
				return a.WriteDocument(result)
			}

			files := result.Entries
			if result.Type != listing.TypeDirectory {
				files = []listing.File{result.File}
			}
			if result.Truncated {
				a.PrintNote("Showing only %d entries in %s (list truncated)", len(files), target)
			}
			return output.PrintList(a.Printer, fileView(), files)
		}),
	}
}

func fileView() output.View[listing.File] {
	return output.View[listing.File]{
		Name: func(f *listing.File) string { return f.Name },
		Columns: []output.Column[listing.File]{
			{Title: "MODE", Cell: func(f *listing.File) string { return f.Mode }},
			{Title: "SIZE", Cell: fileSizeText},
			{Title: "MODIFIED", Cell: func(f *listing.File) string { return output.Ago(f.ModifiedAt) }},
			{Title: "NAME", IsVerbatim: true, Cell: fileNameText},
		},
	}
}

func fileSizeText(f *listing.File) string {
	if f.Size == nil {
		return ""
	}
	return words.Bytes(*f.Size)
}

// fileNameText marks directories and links, as ls -F does.
func fileNameText(f *listing.File) string {
	switch f.Type {
	case listing.TypeDirectory:
		return f.Name + "/"
	case listing.TypeLink:
		return f.Name + " -> " + f.Target
	}
	return f.Name
}
