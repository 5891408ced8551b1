package containerd

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"

	"berth/gpu"
	"berth/internal/webproxy"
	"berth/model/process"
	"berth/model/setupcache"
	"berth/runtime"
)

const (
	defaultPath    = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	loaderVariable = "LD_LIBRARY_PATH"
)

// environment returns a container's environment: the image's variables, overridden by the node's and then by the
// user's. It removes variables that control GPU vendors' container toolkits, such as NVIDIA_VISIBLE_DEVICES. If HOME
// isn't set and the image's user has no writable home directory, HOME is spec.HomeDir.
func environment(image *imageDetails, spec runtime.Spec) ([]string, error) {
	home := cmp.Or(image.home, "/")
	if home == "/" {
		home = cmp.Or(spec.HomeDir, home)
	}

	// Python buffers its output unless it's writing to a terminal. Lines would reach the log late, or be lost if the
	// process is killed.
	defaults := []string{"PATH=" + defaultPath, "HOME=" + home, "PYTHONUNBUFFERED=1"}
	if image.userUnnamed {
		// Without a user name, Python's getpass.getuser fails, which breaks importing PyTorch's compiler.
		defaults = append(defaults, "USER="+strconv.Itoa(int(image.user.UID)))
	}

	imageEnv := mergeEnv(defaults, image.config.Env)
	if envValue(spec.Env, setupcache.ModeVariable) == setupcache.ModeUpdate {
		// A setup that runs on an earlier setup's image must see the same variables as a clean build.
		imageEnv = mergeEnv(defaults, setupcache.WithoutSetupVariables(image.config.Env))
	}

	baseEnv := mergeEnv(imageEnv, spec.DefaultEnv)
	pwd := "PWD=" + workDir(image, spec)
	requested, err := expandEnv(append([]string{pwd}, baseEnv...), spec)
	if err != nil {
		return nil, err
	}

	// By default, berth points OpenAI clients at itself, with its own token as the API key. The user didn't ask for
	// those variables, so drop them if the image or node has OpenAI settings of its own.
	token := envValue(requested, "BERTH_TOKEN")
	usesOpenAIDefaults := token != "" && slices.Contains(spec.Env, "OPENAI_API_KEY="+token)
	if usesOpenAIDefaults && slices.ContainsFunc(baseEnv, runtime.IsOpenAIVariable) {
		requested = slices.DeleteFunc(slices.Clone(requested), runtime.IsOpenAIVariable)
	}

	proxyEnv := webproxy.Merge(spec.NoProxy, imageEnv, spec.DefaultEnv, requested)
	env := mergeEnv(baseEnv, requested, proxyEnv, listDefaults(spec.DefaultEnv, proxyEnv, requested))

	// An image that was built by the setup commands in berth.yaml records the PATH that the user requested for them. If
	// the same PATH is requested now, the image's PATH already includes it, and applying it again could hide a Python
	// environment that the setup activated. So keep the image's PATH, and only append directories that are new, which
	// happens if $PWD has changed.
	unexpandedPath := envValue(spec.Env, "PATH")
	pathAtSetup := envValue(imageEnv, setupcache.PathVariable)
	if unexpandedPath != "" && unexpandedPath == pathAtSetup {
		searchPath := extendSearchPath(envValue(imageEnv, "PATH"), envValue(requested, "PATH"))
		env = mergeEnv(env, []string{"PATH=" + searchPath})
	}

	env = activatePythonEnvs(env, requested)

	if spec.HasClient {
		env = mergeEnv(env, []string{"PATH=" + envValue(env, "PATH") + ":" + path.Dir(runtime.ClientPath)})
	}

	env = slices.DeleteFunc(env, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return gpu.IsRuntimeVariable(name)
	})
	return env, nil
}

// listDefaults returns a setting of process.DefaultsVariable, which names the variables that came from the node, or nil
// if the node has none. A variable that the user has set isn't named, unless it's one of the proxy variables, which
// only work together.
func listDefaults(defaults, proxyEnv, requested []string) []string {
	if len(defaults) == 0 {
		return nil
	}

	defaults = slices.DeleteFunc(slices.Clone(defaults), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return envValue(requested, name) != ""
	})

	var names []string
	for _, variable := range mergeEnv(defaults, proxyEnv) {
		name, _, _ := strings.Cut(variable, "=")
		names = append(names, name)
	}
	return []string{process.DefaultsVariable + "=" + strings.Join(names, " ")}
}

// extendSearchPath appends to base the directories in extra that it doesn't have yet. Both are colon-separated lists.
func extendSearchPath(base, extra string) string {
	dirs := strings.Split(base, ":")
	for dir := range strings.SplitSeq(extra, ":") {
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return strings.Join(dirs, ":")
}

// activatePythonEnvs activates any conda or virtual environment that the requested variables name. It returns env with
// the environment's bin directory at the front of PATH, unless PATH already has it.
func activatePythonEnvs(env, requested []string) []string {
	for _, name := range []string{"CONDA_PREFIX", "VIRTUAL_ENV"} {
		prefix := envValue(requested, name)
		if prefix == "" {
			continue
		}

		bin := path.Join(prefix, "bin")
		searchPath := envValue(env, "PATH")
		if !slices.Contains(strings.Split(searchPath, ":"), bin) {
			env = mergeEnv(env, []string{"PATH=" + bin + ":" + searchPath})
		}
	}
	return env
}

// workDir returns a container's working directory as an absolute path.
func workDir(image *imageDetails, spec runtime.Spec) string {
	dir := cmp.Or(spec.Dir, image.config.WorkingDir, spec.HomeDir)
	return "/" + strings.TrimPrefix(dir, "/")
}

// mergeEnv merges lists of KEY=value pairs and sorts the result. Later values override earlier ones, except that an
// empty HOME is ignored. Without HOME, runc reads the container's /etc/passwd, and hangs if that file is a named pipe.
func mergeEnv(lists ...[]string) []string {
	values := map[string]string{}
	for _, variable := range slices.Concat(lists...) {
		name, value, _ := strings.Cut(variable, "=")
		if name == "HOME" && value == "" {
			continue
		}
		values[name] = value
	}

	env := make([]string, 0, len(values))
	for _, name := range slices.Sorted(maps.Keys(values)) {
		env = append(env, name+"="+values[name])
	}
	return env
}

// hasDriver reports whether the mounts include the GPU driver's libraries.
func hasDriver(mounts []specs.Mount) bool {
	return slices.ContainsFunc(mounts, func(m specs.Mount) bool {
		return isWithin(path.Clean(m.Destination), gpu.DriverLibDir)
	})
}

// driverDirs returns the driver's library directories for a process with this environment.
func driverDirs(env []string) []string {
	return gpu.LibraryDirs(func(name string) string { return envValue(env, name) })
}

// addDriverPath puts the driver's library directories first in LD_LIBRARY_PATH. It drops empty entries, which would
// mean the working directory.
func addDriverPath(env []string) []string {
	dirs := driverDirs(env)
	for dir := range strings.SplitSeq(envValue(env, loaderVariable), ":") {
		if dir != "" && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return mergeEnv(env, []string{loaderVariable + "=" + strings.Join(dirs, ":")})
}

// envValue returns the value of an environment variable, or "" if it isn't set.
func envValue(env []string, name string) string {
	for _, variable := range env {
		if value, ok := strings.CutPrefix(variable, name+"="); ok {
			return value
		}
	}
	return ""
}
