package workload

import (
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/starter"
	"berth/internal/message"
	"berth/internal/words"
)

func initCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "init",
		Short: "Create a berth.yaml for your project",
		Long: `Create a berth.yaml that installs the dependencies of the project in the current
directory. Detects uv, pip, conda, pixi and Poetry, and never overwrites an existing file.

The new file counts as approved, so running it uploads this directory without asking.
If you change its image, berth asks for your approval.`,
		Example: `  berth init
  berth init --image pytorch/pytorch:2.11.0-cuda12.8-cudnn9-runtime --print`,
	}

	image := c.Flags().String("image", "", "base image, which must have pip or conda (default: depends on the project)")
	printOnly := c.Flags().Bool("print", false, "print the file instead of creating it")
	c.RunE = func(*cobra.Command, []string) error {
		// Read through an os.Root, so that a cloned repository's symlinks can't lead to the user's other files.
		root, err := os.OpenRoot(a.Env.Path("."))
		if err != nil {
			return err
		}
		defer root.Close()

		file, err := starter.Detect(root.FS(), *image)
		if err != nil {
			return err
		}

		if *printOnly {
			noteGaps(a, file)
			_, err := a.Stdout.Write([]byte(file.String()))
			return err
		}

		if err := createBerthFile(a, file); err != nil {
			return err
		}
		if err := approveStarter(a, file); err != nil {
			a.PrintNote("warning: %s will need your approval: %v", berthFileName, err)
		}
		noteCreated(a, file)
		return nil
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
	return nil
}

// approveStarter marks a generated berth.yaml as approved, so that the user isn't asked before it first runs. That's
// safe because berth wrote its commands, and it only asks for the project's directory and a GPU, whatever the project
// contains. A template's secrets and shares still need approval.
func approveStarter(a *cli.App, generated *starter.File) error {
	dir, err := folder.Find(a.Env, ".")
	if err != nil {
		return err
	}

	// In a place like the home directory, the user should see the list of files before they're uploaded.
	if mayContainSecrets(a.Env, dir.Path) {
		return errors.New("this directory may contain secrets")
	}

	// Use the generated text, because the file on disk may have been replaced by now.
	file := &berthFile{path: berthFileName, folder: dir}
	if err := file.parse([]byte(generated.String())); err != nil {
		return err
	}

	// Approve each thing that the file requests: its commands, its directory and its GPU.
	var approvals []string
	add := func(kind string, names ...string) {
		approvals = append(approvals, permission{kind, names}.entries()...)
	}
	file.addSetupPermissions(add)
	for _, t := range file.tasks {
		add(taskPermission, shellLine(t.command))
	}
	add(filesPermission, ".")
	add(jobCostPermission, words.Count(starter.GPUs, "GPU"))
	return dir.Approve(generated.Image, approvals)
}

// noteCreated says what the new file does, and what to do next.
func noteCreated(a *cli.App, file *starter.File) {
	if file.Tool == "" {
		a.PrintNote("Created %s with image %s, but found no list of Python dependencies", berthFileName, file.Image)
	} else {
		a.PrintNote("Created %s for a %s project", berthFileName, file.Tool)
	}
	noteGaps(a, file)

	job := "berth run -- python SCRIPT"
	if file.Task != "" {
		job = "berth run " + file.Task
	}

	// Don't recommend a command that's bound to fail.
	if len(file.Missing) > 0 {
		a.PrintNote("Add the packages with those modules to the setup, then run `%s`", job)
		return
	}
	a.PrintNote("To run a job: `%s`", job)
	a.PrintNote("To start a notebook: `berth up -t jupyter-notebook`")
}

// noteGaps says what the generated setup may lack.
func noteGaps(a *cli.App, file *starter.File) {
	if file.Warning != "" {
		a.PrintNote("warning: %s", file.Warning)
	}

	if len(file.Unused) > 0 {
		a.PrintNote("The setup doesn't use these, so check whether you need them:")
	}
	for _, item := range file.Unused {
		a.PrintNote("  %s", item)
	}

	if len(file.Missing) > 0 {
		a.PrintNote("The code imports modules that the setup doesn't install: %s", strings.Join(file.Missing, ", "))
	}
}
