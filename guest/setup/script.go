package setup

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"berth/guest/account"
	"berth/model/setupcache"
)

const startDirVariable = "BERTH_START_DIR"

// wrapper runs the script in $1 and writes its final environment to the file $2, even if it calls exit or sets a trap of
// its own. It also provides what scripts written for an interactive shell expect: conda activate, and sudo for root.
const wrapper = `berth_script=$1 berth_file=$2; set --
berth_save() { { set +x; } 2>/dev/null; command -p cat /proc/self/environ >|"$berth_file"; }
berth_conda() {
	[ "${3-}" = activate ] || { shift; command "$@"; return; }
	unset -f "$2"; eval "$("$2" $1)"; shift; "$@"
}
if command -v conda >/dev/null; then conda() { berth_conda "shell.posix hook" conda "$@"; }; fi
if command -v mamba >/dev/null; then mamba() { berth_conda "shell hook -s posix" mamba "$@"; }; fi
if command -v micromamba >/dev/null; then micromamba() { berth_conda "shell hook -s posix" micromamba "$@"; }; fi
if [ -O /proc/1 ] && ! command -v sudo >/dev/null; then sudo() { case $1 in -E | -H) shift; esac; env "$@"; }; fi
trap berth_save EXIT
set -e
eval "$berth_script"
berth_status=$?; berth_save; exit $berth_status`

// defaults keep downloads out of the image, avoid prompts, and put Poetry's environment where activate finds it.
var defaults = []string{"PIP_NO_CACHE_DIR=1", "UV_NO_CACHE=1", "DEBIAN_FRONTEND=noninteractive", "POETRY_VIRTUALENVS_IN_PROJECT=true"}

// shellVariables describe a shell, not the project.
var shellVariables = []string{"_", "OLDPWD", "PS1", "PWD", "SHLVL", "berth_status"}

type environment map[string]string

func parseEnvironment(variables ...string) environment {
	env := environment{}
	for _, variable := range variables {
		if name, value, ok := strings.Cut(variable, "="); ok && !slices.Contains(shellVariables, name) && !strings.HasPrefix(name, "BASH_FUNC_") {
			env[name] = value
		}
	}
	return env
}

func (env environment) list() (variables []string) {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		variables = append(variables, name+"="+env[name])
	}
	return variables
}

// runScripts returns the variables that the scripts changed. A failed script is an *exec.ExitError.
func (b *build) runScripts() ([]string, error) {
	initial := parseEnvironment(slices.Concat(defaults, os.Environ(), []string{startDirVariable + "=" + b.project})...)
	env, home := maps.Clone(initial), initial["HOME"]
	env["HOME"] = "/root"
	env, err := b.runScript(b.rootScript, nil, env)
	if err != nil {
		return nil, err
	}
	env["HOME"] = home
	if env, err = b.runScript(b.script, b.user, env); err != nil {
		if b.user != nil && b.user.Uid != 0 && b.rootScript == "" {
			note(`the setup ran as user %d. Commands that need root, such as apt-get, go under "root:" in the setup`, b.user.Uid)
		}
		return nil, err
	}
	if env["VIRTUAL_ENV"] == initial["VIRTUAL_ENV"] && env["CONDA_PREFIX"] == initial["CONDA_PREFIX"] {
		b.activate(env)
	}
	if home == b.dataDir() && exists(home+"/.local/lib") { // with another template, HOME may be elsewhere
		env["PYTHONUSERBASE"] = cmp.Or(env["PYTHONUSERBASE"], home+"/.local")
	}
	maps.DeleteFunc(env, func(name, value string) bool {
		was, existed := initial[name]
		return existed && value == was
	})
	if given := initial[setupcache.PathVariable]; given != "" && env["PATH"] != "" {
		env[setupcache.PathVariable] = given
	}
	env[setupcache.ImageVariable] = "1"
	return env.list(), nil
}

// runScript returns the script's final environment.
func (b *build) runScript(script string, user *syscall.Credential, env environment) (environment, error) {
	if script == "" {
		return env, nil
	}
	file := b.report + ".env"
	defer os.Remove(file) //nolint:errcheck // only the script can prevent it
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		return nil, err
	}
	if err := os.Chmod(file, 0o622); err != nil { // #nosec G302 -- for the image's user
		return nil, err
	}
	// On one line, so that errors have the script's line numbers.
	cmd := exec.Command(account.FindShell(), "-c", oneLine.Replace(wrapper), "setup", script, file) // #nosec G204 -- the user's script in the user's container
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = b.project, env.list(), os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: user}
	if err := cmd.Run(); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(file) // #nosec G304 -- created above
	if err == nil && len(text) == 0 {
		note("can't keep the variables that the setup exported, because it ended with exec or in its own trap")
		return env, nil
	}
	return parseEnvironment(strings.Split(string(text), "\x00")...), err
}

var oneLine = strings.NewReplacer("{\n", "{ ", "\n", "; ")

// activate makes an environment with a conventional name the default.
func (b *build) activate(env environment) {
	for _, dir := range []string{env["UV_PROJECT_ENVIRONMENT"], ".venv", "venv", "env", ".env", ".conda", ".pixi/envs/default"} {
		if !strings.HasPrefix(dir, "/") {
			dir = b.project + "/" + dir
		}
		switch {
		case exists(dir + "/pyvenv.cfg"):
			env["VIRTUAL_ENV"] = dir
		case exists(dir + "/conda-meta"):
			env["CONDA_PREFIX"] = dir
		default:
			continue
		}
		env["PATH"] = dir + "/bin:" + env["PATH"]
		note("%s is now the default environment", strings.TrimPrefix(dir, b.project+"/"))
		return
	}
}

// parseUser parses setupcache.UserVariable.
func parseUser(text string) (*syscall.Credential, error) {
	var ids []uint32
	for field := range strings.SplitSeq(text, ",") {
		id, err := strconv.ParseUint(field, 10, 32)
		if err != nil || field == text {
			return nil, fmt.Errorf("invalid %s %q", setupcache.UserVariable, text)
		}
		ids = append(ids, uint32(id))
	}
	return &syscall.Credential{Uid: ids[0], Gid: ids[1], Groups: ids[2:]}, nil
}
