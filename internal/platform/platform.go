// Package platform abstracts the differences between Unix and Windows files: links, ownership and permissions.
package platform

import goruntime "runtime"

// IsWindows reports whether the program is running on Windows. It's a variable so that tests on Linux can exercise
// the Windows code paths that make no Windows system calls.
var IsWindows = goruntime.GOOS == "windows"

// Exposure says why a file isn't private.
type Exposure struct {
	Cause  string // such as "mode 0644"
	Remedy string // how to make the file private
}
