// Package platform abstracts the differences between Unix and Windows files: links, ownership and permissions.
package platform

import goruntime "runtime"

// IsWindows enables the Windows behavior that needs no system calls. It's a variable so that tests can set it on Linux.
var IsWindows = goruntime.GOOS == "windows"

// Exposure says why a file isn't private.
type Exposure struct {
	Cause  string // such as "mode 0644"
	Remedy string // how to make the file private
}
