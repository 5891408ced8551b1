package workload

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/input"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/internal/spelling"
	"berth/model"
)

// The settings in berth.yaml are named after command-line flags, and are parsed by those flags. They can appear at the
// top level, in a task (a named command that runs as a job), or in the setup (the commands that install dependencies).

// level says where in berth.yaml a setting appears: at the top level, in a task or in the setup.
type level int

const (
	sharedLevel level = iota
	taskLevel
	setupLevel
)

// setupSettings are the flags that a setup accepts besides its own. A setup inherits its image, variables and shares
// from the job that needs it.
var setupSettings = []string{"cpus", "memory", "storage", "max-duration", "gpus", "gpu-type"}

// flags returns a flag for each setting that's allowed at this level. The flags store their values in r.
func (at level) flags(r *requestFlags) *pflag.FlagSet {
	c := &cobra.Command{}
	r.addFlags(c)
	if at == taskLevel {
		r.addJobFlags(c)
		addAfterFlag(c, &r.request.After)
	}

	allowed := pflag.NewFlagSet("", pflag.ContinueOnError)
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if at.allowsFlag(f.Name) {
			allowed.AddFlag(f)
		}
	})

	if at == setupLevel {
		r.setup.addFlags(allowed)
	}
	return allowed
}

// allowsFlag reports whether a command-line flag can be used as a setting at this level.
func (at level) allowsFlag(name string) bool {
	switch at {
	case sharedLevel:
		return true
	case taskLevel:
		return name != "name"
	default:
		return slices.Contains(setupSettings, name)
	}
}

// apply stores t's settings in r. Despite its type, t can also be the top level or the setup, as t.level says.
func (f *berthFile) apply(t *task, r *requestFlags) error {
	flags := t.level.flags(r)
	for _, s := range t.settings {
		flag := flags.Lookup(cli.FlagName(s.Name))
		if flag == nil {
			return message.Errorf("%s: unknown setting %q", s.Place, s.Name).Advise("%s", t.level.hintFor(s.Name))
		}

		var err error
		switch {
		case flag.Name == "sweep" && s.IsObject():
			err = r.array.readSweep(s)
		case flag.Name == "env":
			err = r.env.readSetting(s)
		default:
			err = f.setFlag(flag, s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// hintFor says what to write in place of an unknown setting.
func (at level) hintFor(name string) string {
	flags := at.flags(&requestFlags{})
	isCommand := name == commandKey || name == commandsKey
	isTaskSetting := taskLevel.flags(&requestFlags{}).Lookup(name) != nil

	if at == sharedLevel && (isCommand || isTaskSetting) {
		return `This setting belongs in a task, under "tasks:"`
	}
	if isCommand {
		return "Use either command or commands, not both"
	}
	if at == taskLevel && (name == setupKey || name == "name") {
		return "This setting belongs at the top level of the file"
	}
	if dashed := strings.ReplaceAll(name, "_", "-"); flags.Lookup(dashed) != nil {
		return "Did you mean " + dashed + "?"
	}
	if hint := cli.SettingHint(name); hint != "" {
		return "Hint: " + hint
	}

	names := []string{commandKey}
	if at == sharedLevel {
		names = []string{setupKey, tasksKey}
	}
	flags.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })

	valid := "Valid settings: " + strings.Join(names, ", ")
	if nearest := spelling.Nearest(name, names); nearest != "" && !isTaskSetting {
		return valid + ". Did you mean " + nearest + "?"
	}
	return valid
}

// setFlag passes a setting's values to its flag, as if they had been given on the command line.
func (f *berthFile) setFlag(flag *pflag.Flag, s input.Setting) error {
	values, err := berthFileFlagValues(flag, s)
	if err != nil {
		return err
	}

	// Paths are relative to the directory that contains berth.yaml.
	if slices.Contains([]string{"upload", "env-file", "follow-links"}, flag.Name) {
		values = output.Map(values, func(path string) string { return absolutePath(f.folder.Path, path) })
		if slices.ContainsFunc(values, f.folder.IsOnOtherDrive) {
			return message.Errorf("%s: %s points to another drive or server", s.Place, s.Name).
				Advise("Use a path inside %s", f.folder.Path)
		}
	}

	if !isList(flag) {
		values = []string{strings.Join(values, ",")} // such as gpu-type: [A100, H100]
	}

	for _, value := range values {
		if err := flag.Value.Set(value); err != nil {
			return withHelp(s.Errorf("%w", err), flag)
		}
	}
	return nil
}

// berthFileFlagValues converts a setting to values for its flag. A few settings can also be written as a mapping.
func berthFileFlagValues(flag *pflag.Flag, s input.Setting) ([]string, error) {
	if s.IsObject() {
		switch {
		case flag.Name == accessKey:
			return accessValues(s)
		case flag.Name == "var" || flag.Name == "secret":
			return namedValues(s)
		case !isList(flag):
			return nil, withHelp(s.Errorf("expected a single value, not a mapping"), flag)
		}
	}
	return s.Values()
}

// accessValues converts the access mapping to WHAT=WHO values for --access. WHO can be a list of users.
func accessValues(access input.Setting) (values []string, err error) {
	grants, err := access.Settings()
	if err != nil {
		return nil, err
	}

	for _, g := range grants {
		who, err := g.Values()
		if err != nil {
			return nil, err
		}
		values = append(values, g.Name+"="+strings.Join(who, ","))
	}
	return values, nil
}

// absolutePath resolves path against dir, unless it's already absolute.
func absolutePath(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// fileSettings is what berth.yaml sets for one instance or job.
type fileSettings struct {
	requestFlags

	// command is the task's command. It's nil if the command came from the command line, or if there is none.
	command []string
	// settings holds the top-level settings, followed by the task's.
	settings []input.Setting
}

// useFile fills in n.fromFile from the file's top-level settings and those of t, which may be nil. Below, from holds
// what the file says, while n's own fields hold what the command line says.
func (n *createFlags) useFile(a *cli.App, kind model.RunKind, t *task) (err error) {
	from := &n.fromFile.requestFlags
	dir := n.file.folder
	n.fromFile.settings = n.file.shared.settings
	if err := n.file.apply(&n.file.shared, from); err != nil {
		return err
	}

	if kind == model.KindJob {
		from.dropInstanceOnlySettings()
	}

	if t != nil {
		var own requestFlags
		if err := n.file.apply(t, &own); err != nil {
			return err
		}
		from.override(&own)
		n.fromFile.command = t.command
		n.fromFile.settings = slices.Concat(n.fromFile.settings, t.settings)
	}

	// The file's commands need the project's code, so upload it by default.
	if n.file.setup != nil || len(n.file.tasks) > 0 || n.file.shared.command != nil {
		from.upload.dir = cmp.Or(from.upload.dir, dir.Path)
	}

	// Drop the file's variables that the command line overrides. Otherwise, any that have no value would still be
	// looked up in the local environment.
	from.variables = withoutNames(from.variables, n.variables)
	from.env.variables = withoutNames(from.env.variables, n.env.variables)

	// complete reads the env files, which must be inside the directory of berth.yaml.
	from.env.confinedTo = dir
	if err := from.complete(a); err != nil {
		// complete can fail because of a zero lifetime, an env file or a variable. blame prefixes the error with the
		// locations of the named settings.
		if from.lifetime != nil && *from.lifetime == 0 {
			return n.blame(err, "lifetime")
		}
		return n.blame(err, "env-file", "var")
	}

	// The file's upload applies unless the command line has one, and must be inside the file's directory too.
	if n.upload.dir == "" {
		n.upload.dir = from.upload.dir
		n.upload.confinedTo = dir
	}

	n.upload.followedByFile, err = checkFollowed(a.Env, dir, from.upload.followed)
	if err != nil {
		return n.blame(err, "follow-links")
	}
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
