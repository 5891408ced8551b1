package workload

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/input"
	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/model"
)

const (
	// berthFileName is the name of the file that holds a project's settings, setup and tasks.
	berthFileName = folder.SettingsFile
	// noFile is the value of --file that turns off reading berth.yaml.
	noFile = "none"
)

// These keys in berth.yaml don't correspond to flags.
const (
	setupKey   = "setup"
	tasksKey   = "tasks"
	commandKey = "command"
	// commandsKey is like commandKey, but a list is always several commands, never one program and its arguments.
	commandsKey = "commands"
)

// berthFile is a parsed and validated berth.yaml, the file that describes how to run a project. It has three parts:
// top-level settings, which are named after command-line flags; a setup, which installs the project's dependencies; and
// tasks, which are named commands that "berth run NAME" starts as jobs.
type berthFile struct {
	path   string
	folder *folder.Folder // the directory that contains the file
	shared task           // top-level settings, which apply to every instance and job created from the file
	setup  *task          // nil if the file has no setup
	tasks  []task
}

// task is a named command with settings. The setup and the top-level settings are stored as tasks too.
type task struct {
	name     string
	place    string   // where it's defined, such as berth.yaml:3
	command  []string // a program and its arguments, or a single line for a shell
	settings []input.Setting
	level    level // whether this is the top level, a real task or the setup
}

// readBerthFile reads typedPath, the value of --file. If that's empty, it reads the nearest berth.yaml in the working
// directory or above it, and returns nil if there is none.
func readBerthFile(env local.Env, typedPath string) (*berthFile, error) {
	path, text, err := findBerthFile(env, typedPath)
	if path == "" || err != nil {
		return nil, err
	}

	dir, err := folder.Find(env, filepath.Dir(path))
	if err != nil {
		return nil, err
	}

	f := &berthFile{path: path, folder: dir}
	if err := f.parse(text); err != nil {
		return nil, &cli.UsageError{Text: message.Of(err)}
	}
	return f, nil
}

// parse fills in f from the file's contents, and validates all settings.
func (f *berthFile) parse(text []byte) error {
	settings, err := input.ReadSettings(f.path, text)
	if err != nil {
		return err
	}

	// Only a service has a command at the top level: the one that starts its server.
	isService := slices.ContainsFunc(settings, func(s input.Setting) bool { return s.Name == "serve" })
	for _, s := range settings {
		switch {
		case s.Name == commandKey && isService:
			f.shared.command, err = readCommand(s, true /* allowArgv */)
		case s.Name == setupKey:
			f.setup, err = f.readTask(s, setupLevel)
		case s.Name == tasksKey:
			err = f.readTasks(s)
		default:
			f.shared.settings = append(f.shared.settings, s)
		}
		if err != nil {
			return err
		}
	}
	return f.validate(&f.shared)
}

func (f *berthFile) readTasks(tasks input.Setting) error {
	if !tasks.IsObject() {
		return errors.New(tasks.Place + `: tasks must map names to commands, e.g. "train: python train.py"`)
	}
	settings, err := tasks.Settings()
	if err != nil {
		return err
	}

	for _, s := range settings {
		if model.Slugify(s.Name) == "" {
			return errors.New(s.Place + ": task name must contain a letter (a-z) or digit")
		}
		t, err := f.readTask(s, taskLevel)
		if err != nil {
			return err
		}
		f.tasks = append(f.tasks, *t)
	}
	return nil
}

// readTask reads a task or the setup. Either can be just a command, or a mapping with a command and settings.
func (f *berthFile) readTask(s input.Setting, at level) (t *task, err error) {
	t = &task{name: s.Name, place: s.Place, level: at}
	command := s
	if s.IsObject() {
		t.settings, err = s.Settings()
		if err != nil {
			return nil, err
		}

		i := slices.IndexFunc(t.settings, func(s input.Setting) bool {
			return s.Name == commandKey || s.Name == commandsKey
		})
		if i < 0 {
			// A setup needs no command if it has commands to run as root instead.
			hasRoot := slices.ContainsFunc(t.settings, func(s input.Setting) bool { return s.Name == rootKey })
			if at == setupLevel && hasRoot {
				return t, f.validate(t)
			}
			return nil, errors.New(s.Place + ": " + s.Name + ` needs a command, e.g. "command: python train.py"`)
		}

		command = t.settings[i]
		t.settings = slices.Delete(slices.Clone(t.settings), i, i+1)
	}

	// In a task's "command", a list can be one program and its arguments (an argv). Elsewhere, it's several commands.
	allowArgv := at == taskLevel && command.Name != commandsKey
	t.command, err = readCommand(command, allowArgv)
	if err != nil {
		return nil, err
	}
	return t, f.validate(t)
}

// validate checks a task's settings by applying them to a throwaway request.
func (f *berthFile) validate(t *task) error {
	return f.apply(t, &requestFlags{})
}

// findTask returns the named task, or nil if there is none. f may be nil.
func (f *berthFile) findTask(name string) *task {
	if at := slices.Index(f.taskNames(), name); at >= 0 {
		return &f.tasks[at]
	}
	return nil
}

func (f *berthFile) taskNames() []string {
	if f == nil {
		return nil
	}
	return output.Map(f.tasks, func(t task) string { return t.name })
}

// findBerthFile returns the path and contents of the file to use. The path is empty if there is no file.
func findBerthFile(env local.Env, typedPath string) (path string, text []byte, err error) {
	if typedPath == noFile {
		return "", nil, nil
	}
	if typedPath != "" {
		text, err = os.ReadFile(env.Path(typedPath))
		return typedPath, text, err
	}

	dir, err := env.Abs(".")
	if err != nil {
		return "", nil, nil // the working directory was deleted, so there's nothing to find
	}

	// Search upward, skipping directories that we aren't allowed to look in.
	for current := dir; ; current = filepath.Dir(current) {
		path = filepath.Join(current, berthFileName)
		_, err := os.Lstat(env.Path(path))
		missing := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
		if !missing {
			inParent := current != dir
			text, err = readFound(env, path, inParent)
			return path, text, err
		}
		if current == filepath.Dir(current) {
			return "", nil, nil
		}
	}
}

// readFound reads a berth.yaml found by findBerthFile. inParent says that the file is above the working directory.
// Such a file is rejected if another user owns it, because anyone can create files in a parent such as /tmp.
func readFound(env local.Env, file string, inParent bool) ([]byte, error) {
	// Reading a pipe or /dev/zero would never finish.
	if info, err := os.Stat(env.Path(file)); err == nil && !info.Mode().IsRegular() {
		return nil, cli.Usagef("%s isn't a regular file", file)
	}
	if !inParent {
		return os.ReadFile(env.Path(file))
	}

	text, err := folder.ReadOwnFile(env, file)
	if errors.Is(err, folder.ErrOtherOwner) {
		return nil, cli.Usagef("can't use %s: %v", file, err).
			Advise("If you trust its owner, pass -f %s. To ignore the file, pass -f %s", cli.LocalQuote(file), noFile)
	}
	return text, err
}
