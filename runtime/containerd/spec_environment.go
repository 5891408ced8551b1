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
	"berth/model/setupcache"
	"berth/runtime"
)

const (
	defaultPath    = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	loaderVariable = "LD_LIBRARY_PATH"
)

// environment returns a container's environment: the image's variables, overridden by the spec's. It removes variables
// that control GPU vendors' container toolkits, such as NVIDIA_VISIBLE_DEVICES. If HOME isn't set and the image's user
// has no writable home directory, HOME is spec.HomeDir.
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

	base := mergeEnv(defaults, image.config.Env)
	own, err := expandEnv(append([]string{"PWD=" + workDir(image, spec)}, base...), spec)
	if err != nil {
		return nil, err
	}

	if token := envValue(own, "BERTH_TOKEN"); token != "" && slices.Contains(spec.Env, "OPENAI_API_KEY="+token) && slices.ContainsFunc(base, runtime.IsOpenAIVariable) {
		own = slices.DeleteFunc(slices.Clone(own), runtime.IsOpenAIVariable) // they're only berth's defaults
	}

	env := mergeEnv(base, own)
	if given := envValue(spec.Env, "PATH"); given != "" && given == envValue(base, setupcache.PathVariable) {
		// The image's setup started from this PATH. Applying it again could hide the environment that the setup activated.
		dirs := strings.Split(envValue(base, "PATH"), ":")
		for dir := range strings.SplitSeq(envValue(own, "PATH"), ":") { // $PWD may have changed
			if !slices.Contains(dirs, dir) {
				dirs = append(dirs, dir)
			}
		}
		env = mergeEnv(env, []string{"PATH=" + strings.Join(dirs, ":")})
	}

	for _, name := range []string{"CONDA_PREFIX", "VIRTUAL_ENV"} { // naming an environment activates it
		prefix := envValue(own, name)
		dirs := envValue(env, "PATH")
		if bin := path.Join(prefix, "bin"); prefix != "" && !slices.Contains(strings.Split(dirs, ":"), bin) {
			env = mergeEnv(env, []string{"PATH=" + bin + ":" + dirs})
		}
	}

	if spec.HasClient {
		env = mergeEnv(env, []string{"PATH=" + envValue(env, "PATH") + ":" + path.Dir(runtime.ClientPath)})
	}

	return slices.DeleteFunc(env, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return gpu.IsRuntimeVariable(name)
	}), nil
}

// workDir returns a container's working directory as an absolute path.
func workDir(image *imageDetails, spec runtime.Spec) string {
	return "/" + strings.TrimPrefix(cmp.Or(spec.Dir, image.config.WorkingDir, spec.HomeDir), "/")
}

// mergeEnv merges lists of KEY=value pairs and sorts the result. Later values override earlier ones, except that an
// empty HOME is ignored. Without HOME, runc reads the container's /etc/passwd, and would hang if it were a named pipe.
func mergeEnv(lists ...[]string) []string {
	values := map[string]string{}
	for _, variable := range slices.Concat(lists...) {
		if name, value, _ := strings.Cut(variable, "="); name != "HOME" || value != "" {
			values[name] = value
		}
	}

	env := make([]string, 0, len(values))
	for _, name := range slices.Sorted(maps.Keys(values)) {
		env = append(env, name+"="+values[name])
	}
	return env
}

// hasDriver reports whether the mounts include the GPU driver's libraries.
func hasDriver(mounts []specs.Mount) bool {
	return slices.ContainsFunc(mounts, func(m specs.Mount) bool { return isWithin(path.Clean(m.Destination), gpu.DriverLibDir) })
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
