// Package local represents a command's working directory and environment variables as a value, so that tests can run
// many commands in one process. The rest of the CLI must use that value instead of calling functions such as os.Getenv
// or os.Getwd (test/rules checks this).
package local

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strings"

	"berth/internal/platform"
)

// Env is the environment in which a command runs.
type Env struct {
	Dir  string   // absolute working directory; if empty, the OS resolves relative paths
	Vars []string // NAME=VALUE; the last entry for a name wins
}

// ProcessEnv returns the environment of this process.
func ProcessEnv() Env { return Env{Vars: os.Environ()} }

// Lookup is like os.LookupEnv.
func (e Env) Lookup(name string) (value string, isSet bool) {
	for _, entry := range slices.Backward(e.Vars) {
		key, value, ok := strings.Cut(entry, "=")
		if !ok || key == "" {
			continue
		}
		if key == name || (platform.IsWindows && strings.EqualFold(key, name)) {
			return value, true
		}
	}
	return "", false
}

// Get is like os.Getenv.
func (e Env) Get(name string) string {
	value, _ := e.Lookup(name)
	return value
}

// IsNotebookCell reports whether a Jupyter kernel started the command. If so, the command may have a terminal, but
// nobody can type in that terminal, and the notebook can't erase lines once they're printed.
func (e Env) IsNotebookCell() bool { return e.Get("JPY_PARENT_PID") != "" }

// Path resolves a relative file name against e.Dir, so that the result can be passed to functions such as os.Open.
func (e Env) Path(file string) string {
	if e.Dir == "" || file == "" || filepath.IsAbs(file) {
		return file
	}
	// Don't use filepath.Join, which would clean "link/.." to "." even if link is a symlink.
	return e.Dir + string(filepath.Separator) + file
}

// Abs is like filepath.Abs.
func (e Env) Abs(file string) (string, error) {
	return filepath.Abs(e.Path(filepath.Clean(file)))
}

// HomeDir is like os.UserHomeDir.
func (e Env) HomeDir() (string, error) {
	if goruntime.GOOS == "windows" {
		return e.dirIn("USERPROFILE")
	}
	return e.dirIn("HOME")
}

// CacheDir is like os.UserCacheDir.
func (e Env) CacheDir() (string, error) {
	switch {
	case goruntime.GOOS == "windows":
		return e.dirIn("LocalAppData")
	case goruntime.GOOS == "darwin":
		return e.dirIn("HOME", "Library", "Caches")
	case filepath.IsAbs(e.Get("XDG_CACHE_HOME")):
		return e.dirIn("XDG_CACHE_HOME")
	}
	return e.dirIn("HOME", ".cache")
}

// dirIn returns the directory named by an environment variable, joined with subdirs.
func (e Env) dirIn(variable string, subdirs ...string) (string, error) {
	dir := e.Get(variable)
	if dir == "" {
		return "", fmt.Errorf("%s isn't set", variable)
	}
	return filepath.Join(dir, filepath.Join(subdirs...)), nil
}

// Command is like exec.CommandContext, but the program runs in e's directory with e's variables. The program is still
// looked up in the PATH of this process.
func (e Env) Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, program, args...)
	c.Dir = e.Dir
	c.Env = append([]string{}, e.Vars...) // a nil Env would inherit from this process
	return c
}
