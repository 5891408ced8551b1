package containerd

import (
	"fmt"

	"github.com/opencontainers/runtime-spec/specs-go"

	"berth/model/setupcache"
	"berth/runtime"
)

// addSetup adjusts a container's first process, p, if the container is involved in a setup. A setup is a job that runs
// the setup commands from a project's berth.yaml, and is then saved as an image for later containers to use.
// guest/setup/DESIGN.md has the details.
func addSetup(p *specs.Process, spec runtime.Spec, image *imageDetails) {
	runsSetup := setupcache.IsCommand(spec.Args) && setupcache.IsCommand(p.Args)

	switch {
	case runsSetup:
		// A setup starts as root, so pass it the image's user in a variable. Also pass the PATH that the user
		// requested, before expansion.
		user := fmt.Sprintf("%s=%d,%d", setupcache.UserVariable, p.User.UID, p.User.GID)
		for _, group := range p.User.AdditionalGids {
			user += fmt.Sprintf(",%d", group)
		}
		requestedPath := setupcache.PathVariable + "=" + envValue(spec.Env, "PATH")
		p.Env = mergeEnv(p.Env, []string{user, requestedPath})
		p.User = specs.User{} // root

	case spec.Dir != "" && envValue(image.config.Env, setupcache.ImageVariable) != "":
		// The image came from a setup. Before the command starts, berth-helper restores the files that the setup built.
		addPrelude(p, []string{"restore", spec.Dir})
		const hasPrelude = true
		addInitCapabilities(p, hasPrelude)
	}
}
