package containerd

import (
	"fmt"

	"github.com/opencontainers/runtime-spec/specs-go"

	"berth/model/setupcache"
	"berth/runtime"
)

// addSetup adapts the first process to the setup commands in berth.yaml. A container that runs a setup starts as root.
// A container that uses a setup's image first restores the files that the setup built. guest/setup/DESIGN.md has the
// details.
func addSetup(p *specs.Process, spec runtime.Spec, image *imageDetails) {
	switch {
	case setupcache.IsCommand(spec.Args) && setupcache.IsCommand(p.Args):
		// Pass the image's user to the setup in a variable, since the process itself starts as root.
		user := fmt.Sprintf("%s=%d,%d", setupcache.UserVariable, p.User.UID, p.User.GID)
		for _, group := range p.User.AdditionalGids {
			user += fmt.Sprintf(",%d", group)
		}
		requestedPath := setupcache.PathVariable + "=" + envValue(spec.Env, "PATH")
		p.Env = mergeEnv(p.Env, []string{user, requestedPath})
		p.User = specs.User{}

	case spec.Dir != "" && envValue(image.config.Env, setupcache.ImageVariable) != "":
		addPrelude(p, []string{"restore", spec.Dir})
		addInitCapabilities(p, true)
	}
}
