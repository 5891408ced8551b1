package hosts

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// LoopFiles returns the files below a directory that are attached to loop devices. A device that is mounted only in
// other mount namespaces isn't included: each new mount namespace, also that of another test, has copies of all mounts of
// the host and keeps their devices busy.
func LoopFiles(dir string) []string {
	var files []string
	loops, _ := filepath.Glob("/sys/block/loop*/loop/backing_file") // the pattern is valid
	for _, loop := range loops {
		file, _ := os.ReadFile(loop) // empty if the device has just been detached
		device := "/dev/" + strings.Split(loop, "/")[3]
		if strings.HasPrefix(string(file), dir+"/") && (isMounted(device, "/proc/self/mountinfo") || !isMounted(device, "/proc/[0-9]*/mountinfo")) {
			files = append(files, strings.TrimSpace(string(file)))
		}
	}
	return files
}

// isMounted reports whether a device is in one of the lists of mounts that match a pattern.
func isMounted(device, pattern string) bool {
	lists, _ := filepath.Glob(pattern) // the pattern is valid
	return slices.ContainsFunc(lists, func(list string) bool {
		mounts, _ := os.ReadFile(list) // empty if the process has just ended
		return bytes.Contains(mounts, []byte(" "+device+" "))
	})
}
