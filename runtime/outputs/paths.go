package outputs

import (
	"path"
	"strings"

	"berth/runtime"
)

// A job's files are in two places on its volume: the data directory, and the root layer, which has its changes to the
// image. In this package, a "name" is relative to the volume, and a "path" is what the container sees.

const rootLayer = runtime.DiskRoot + "/" + runtime.LayerUpper

// nameOf returns where the volume stores a clean, absolute path.
func (j *Job) nameOf(containerPath string) string {
	if j.DataDir != "" && isWithin(containerPath, j.DataDir) {
		return runtime.DiskData + strings.TrimPrefix(containerPath, j.DataDir)
	}
	return path.Join(rootLayer, containerPath)
}

// pathOf is the inverse of nameOf.
func (j *Job) pathOf(name string) string {
	if isWithin(name, runtime.DiskData) {
		return j.DataDir + strings.TrimPrefix(name, runtime.DiskData)
	}
	return path.Join("/", strings.TrimPrefix(name, rootLayer))
}

// isWithin reports whether name is dir or is below it.
func isWithin(name, dir string) bool {
	return name == dir || strings.HasPrefix(name, dir+"/")
}

// resolve returns the name that an absolute path leads to, or "" if it leads nowhere. It follows the symlinks on the
// volume as the container would, so the name has none in it. The file may not exist.
func (v *volume) resolve(containerPath string) string {
	const maxHops = 40 // Linux's limit

	at := "/"
	rest := containerPath
	for hops := 0; rest != ""; {
		var element string
		element, rest, _ = strings.Cut(rest, "/")
		next := path.Join(at, element)
		if hops > maxHops || IsTooLong(next) {
			return ""
		}

		target, err := v.root.Readlink(v.Job.nameOf(next))
		if err != nil { // it isn't a symlink
			at = next
			continue
		}

		hops++
		rest = target + "/" + rest
		if path.IsAbs(target) {
			at = "/"
		}
	}
	return v.Job.nameOf(at)
}
