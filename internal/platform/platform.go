// Package platform abstracts the differences between Unix and Windows files: links, ownership and permissions.
package platform

import goruntime "runtime"

// IsWindows selects the rules of Windows that need no system call. Tests of these rules set the variable on Linux.
var IsWindows = goruntime.GOOS == "windows"

// Exposure says why a file isn't private.
type Exposure struct {
	Cause  string // such as "mode 0644"
	Remedy string // what to do
}
