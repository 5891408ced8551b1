package workload

import (
	"cmp"
	"slices"
	"strings"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/input"
	"berth/model"
)

// A request has up to three layers of settings, each of which overrides the one before: the top level of berth.yaml, a
// task in that file, and the command line. This file combines the first two into createFlags.fromFile. The other fields
// of createFlags hold what the command line says.

// fileSettings is what berth.yaml sets for one instance or job.
type fileSettings struct {
	requestFlags

	// command is the task's command. It's nil if the command came from the command line, or if there is none.
	command []string
	// settings holds the top-level settings, followed by the task's.
	settings []input.Setting
}

// useFile fills in n.fromFile from the file's top-level settings and those of t, which may be nil.
func (n *createFlags) useFile(a *cli.App, kind model.RunKind, t *task) error {
	if err := n.readFileSettings(kind, t); err != nil {
		return err
	}
	if err := n.resolveFileVariables(a); err != nil {
		return err
	}
	return n.useFileUpload(a)
}

// readFileSettings stores the file's top-level settings in n.fromFile, and then overrides them with those of t.
func (n *createFlags) readFileSettings(kind model.RunKind, t *task) error {
	n.fromFile.settings = n.file.shared.settings
	if err := n.file.apply(&n.file.shared, &n.fromFile.requestFlags); err != nil {
		return err
	}
	if kind == model.KindJob {
		n.fromFile.dropInstanceOnlySettings()
	}

	if t != nil {
		var taskFlags requestFlags
		if err := n.file.apply(t, &taskFlags); err != nil {
			return err
		}
		n.fromFile.override(&taskFlags)
		n.fromFile.command = t.command
		n.fromFile.settings = slices.Concat(n.fromFile.settings, t.settings)
	}

	// The file's commands need the project's code, so upload it by default.
	hasCommands := n.file.setup != nil || len(n.file.tasks) > 0 || n.file.shared.command != nil
	if hasCommands && n.fromFile.upload.dir == "" {
		n.fromFile.upload.dir = n.file.folder.Path
	}
	return nil
}

// resolveFileVariables reads the env files that berth.yaml names, and looks up its variables that have no value in the
// local environment. An error points to the lines that caused it.
func (n *createFlags) resolveFileVariables(a *cli.App) error {
	file := &n.fromFile

	// Variables that the command line overrides mustn't be looked up, because they may not be set.
	file.variables = withoutNames(file.variables, n.variables)
	file.env.variables = withoutNames(file.env.variables, n.env.variables)

	// Env files must be inside the directory of berth.yaml.
	file.env.confinedTo = n.file.folder

	err := file.complete(a)
	if file.lifetime != nil && *file.lifetime == 0 {
		return n.blame(err, "lifetime") // complete also rejects a lifetime of zero
	}
	return n.blame(err, "env-file", "var")
}

// useFileUpload applies the file's upload settings. Its directory is used unless the command line names one, and must
// be inside the directory of berth.yaml.
func (n *createFlags) useFileUpload(a *cli.App) error {
	if n.upload.dir == "" {
		n.upload.dir = n.fromFile.upload.dir
		n.upload.confinedTo = n.file.folder
	}

	followed, err := checkFollowed(a.Env, n.file.folder, n.fromFile.upload.followed)
	if err != nil {
		return n.blame(err, "follow-links")
	}
	n.upload.followedByFile = followed
	return nil
}

// dropInstanceOnlySettings clears the top-level settings that are meant for an instance, so that a job doesn't inherit
// them. In particular, a notebook's lifetime must not delete a long-running job.
func (r *requestFlags) dropInstanceOnlySettings() {
	r.lifetime = nil
	if r.request.Serve != nil {
		r.request.Serve = nil
		r.request.Models = nil
		r.request.HealthPath = ""
		r.request.IdleTimeout = nil
	}
}

// override applies a task's own settings on top of the file's shared settings.
func (r *requestFlags) override(own *requestFlags) {
	// A task without GPUs doesn't inherit settings that need them.
	if gpus := own.request.Resources.GPUCount; gpus != nil && *gpus == 0 {
		r.request.IdleTimeout = nil
		r.request.Resources.GPUFraction = nil
	}

	model.Overlay(&r.request, &own.request)
	r.variables = append(withoutNames(r.variables, own.variables), own.variables...)
	r.env.variables = overrideEnv(r.env.variables, own.env.variables)
	r.env.required = append(r.env.required, own.env.required...)
	r.access = append(r.access, own.access...)
	r.env.files = append(r.env.files, own.env.files...)
	r.lifetime = cmp.Or(own.lifetime, r.lifetime)
	r.array = own.array
	r.upload.dir = cmp.Or(own.upload.dir, r.upload.dir)
	r.upload.followed = append(r.upload.followed, own.upload.followed...)
}

// withoutNames removes from texts the variables that are also set in others. Each element is NAME=VALUE or NAME. It
// modifies texts in place.
func withoutNames(texts, others []string) []string {
	return slices.DeleteFunc(texts, func(text string) bool {
		return slices.ContainsFunc(others, func(other string) bool { return variableName(other) == variableName(text) })
	})
}

// variableName returns the name in NAME=VALUE or NAME.
func variableName(text string) string {
	name, _, _ := strings.Cut(text, "=")
	return name
}
