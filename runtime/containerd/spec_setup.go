package containerd

import (
	"fmt"

	"github.com/opencontainers/runtime-spec/specs-go"

	"berth/model/setupcache"
	"berth/runtime"
)

// addSetup starts a berth.yaml setup as root, or makes a container of its image restore the files that it built. See
// guest/setup/DESIGN.md.
func addSetup(p *specs.Process, spec runtime.Spec, image *imageDetails) {
	switch {
	case setupcache.IsCommand(spec.Args) && setupcache.IsCommand(p.Args):
		user := fmt.Sprintf("%s=%d,%d", setupcache.UserVariable, p.User.UID, p.User.GID)
		for _, group := range p.User.AdditionalGids {
			user += fmt.Sprintf(",%d", group)
		}
		p.User, p.Env = specs.User{}, mergeEnv(p.Env, []string{user, setupcache.PathVariable + "=" + envValue(spec.Env, "PATH")})
	case spec.Dir != "" && envValue(image.config.Env, setupcache.ImageVariable) != "":
		addPrelude(p, []string{"restore", spec.Dir})
		addInitCapabilities(p, true)
	}
}
