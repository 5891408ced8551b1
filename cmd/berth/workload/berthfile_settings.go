package workload

import (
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

// apply parses the settings of a task, the setup or the top level, and stores them in r.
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
