package hosts

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// LoopFiles returns the files under dir that are attached to loop devices.
//
// It skips a device that is mounted only in other mount namespaces, because that isn't the caller's leak. Every new
// namespace, including another test's, copies all of this machine's mounts, and the copies keep their devices attached.
func LoopFiles(dir string) []string {
	var files []string
	loops, _ := filepath.Glob("/sys/block/loop*/loop/backing_file") // the pattern is valid
	for _, loop := range loops {
		file, _ := os.ReadFile(loop) // empty if the device has just been detached
		if !strings.HasPrefix(string(file), dir+"/") {
			continue
		}

		device := "/dev/" + strings.Split(loop, "/")[3] // "loopN" in /sys/block/loopN/...
		onlyElsewhere := !isMounted(device, "/proc/self/mountinfo") && isMounted(device, "/proc/[0-9]*/mountinfo")
		if !onlyElsewhere {
			files = append(files, strings.TrimSpace(string(file)))
		}
	}
	return files
}

// isMounted reports whether a device appears in any of the mountinfo files that match a glob pattern.
func isMounted(device, pattern string) bool {
	lists, _ := filepath.Glob(pattern) // the pattern is valid
	return slices.ContainsFunc(lists, func(list string) bool {
		mounts, _ := os.ReadFile(list) // empty if the process has just exited
		return bytes.Contains(mounts, []byte(" "+device+" "))
	})
}
