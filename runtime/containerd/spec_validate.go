package containerd

import (
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"berth/runtime"
)

// validID matches the IDs that containerd accepts. It doesn't allow two separators in a row.
var validID = regexp.MustCompile(`^[a-zA-Z0-9]+([._-][a-zA-Z0-9]+)*$`)

const maxIDLength = 76

func validateSpec(spec runtime.Spec) error {
	if len(spec.ID) > maxIDLength || !validID.MatchString(spec.ID) {
		return fmt.Errorf(
			"%w: container ID %q must be letters and digits, separated by a single '-', '_' or '.' (max 76 characters)",
			runtime.ErrInvalid, spec.ID)
	}
	if len(spec.Dir) > maxPath {
		return fmt.Errorf("%w: working directory for container %s is too long (max %d bytes)",
			runtime.ErrInvalid, spec.ID, maxPath)
	}

	for _, variable := range spec.Env {
		if name, _, ok := strings.Cut(variable, "="); !ok || name == "" {
			return fmt.Errorf("%w: environment variables for container %s must be KEY=value",
				runtime.ErrInvalid, spec.ID)
		}
	}

	for _, mount := range spec.Mounts {
		if !filepath.IsAbs(mount.Source) || !filepath.IsAbs(mount.Target) {
			return fmt.Errorf("%w: mount source %q and target %q must be absolute paths",
				runtime.ErrInvalid, mount.Source, mount.Target)
		}
		if parent, ok := reservedPath(mount.Target); ok {
			return fmt.Errorf("%w: can't mount on %q: %s is reserved", runtime.ErrInvalid, mount.Target, parent)
		}
	}

	for what, name := range map[string]string{"log path": spec.LogPath, "network namespace": spec.NetNS} {
		if name != "" && !filepath.IsAbs(name) {
			return fmt.Errorf("%w: %s %q must be absolute", runtime.ErrInvalid, what, name)
		}
	}
	return nil
}

// reservedPath reports whether a mount at target would hide files that the kernel or berth provides in every container.
// If so, parent is the reserved directory.
func reservedPath(target string) (parent string, reserved bool) {
	target = path.Clean(target)
	switch target {
	case "/":
		return target, true
	case runtime.ResultsPath, runtime.InputsPath: // inside berth's reserved directory, but meant to be mount points
		return "", false
	}

	for _, parent := range slices.Concat(kernelDirs, []string{path.Dir(runtime.HelperPath)}) {
		if isWithin(target, parent) {
			return parent, true
		}
	}
	return "", false
}
