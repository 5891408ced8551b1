package workload

import (
	"cmp"
	"errors"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/starter"
	"berth/internal/message"
)

func initCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "init",
		Short: "Create a berth.yaml for your project",
		Long: `Create a berth.yaml that installs the dependencies of the project in the current
directory. Detects uv, pip, conda and Poetry, and never overwrites an existing file.`,
		Example: `  berth init
  berth init --image pytorch/pytorch --print`,
	}

	image := c.Flags().String("image", "", "base image, which must have pip or conda (default: depends on the project)")
	printOnly := c.Flags().Bool("print", false, "print the file instead of creating it")
	c.RunE = func(*cobra.Command, []string) error {
		file, err := starter.Detect(os.DirFS(a.Env.Path(".")))
		if err != nil {
			return err
		}

		file.Image = cmp.Or(*image, file.Image)
		if *printOnly {
			_, err := a.Stdout.Write([]byte(file.String()))
			return err
		}
		return createBerthFile(a, file)
	}
	return c
}

func createBerthFile(a *cli.App, file *starter.File) error {
	out, err := os.OpenFile(a.Env.Path(berthFileName), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666) // #nosec G302 -- the umask applies
	if errors.Is(err, fs.ErrExist) {
		return message.Errorf("%s already exists", berthFileName).
			Advise("To see what a new one would contain: `berth init --print`")
	}
	if err != nil {
		return err
	}

	_, writeErr := out.WriteString(file.String())
	closeErr := out.Close()
	if err := errors.Join(writeErr, closeErr); err != nil {
		// Don't leave a partial file behind. O_EXCL guarantees that it's the one we just created.
		removeErr := os.Remove(a.Env.Path(berthFileName))
		return errors.Join(err, removeErr)
	}

	if file.Tool == "" {
		a.PrintNote("Created %s. No Python dependencies found, so add your install commands under setup", berthFileName)
	} else {
		a.PrintNote("Created %s for a %s project", berthFileName, file.Tool)
	}

	if file.Task == "" {
		a.PrintNote("To run a job: `berth run -- python SCRIPT`")
	} else {
		a.PrintNote("To run a job: `berth run %s`", file.Task)
	}

	a.PrintNote("To start a notebook: `berth up -t jupyter-notebook`")
	return nil
}
