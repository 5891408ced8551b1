package main

import (
	"cmp"
	"os"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const defaultShell = "/bin/sh"

// account is the user of this process, and so of all its children and SSH sessions.
type account struct {
	name, home, shell string
}

// currentAccount reads /etc/passwd of the image. HOME of the environment takes precedence,
// because it may be on the volume.
func currentAccount() account {
	uid := strconv.Itoa(os.Getuid())
	var entry account
	passwd, _ := os.ReadFile("/etc/passwd") // an image needn't have the file
	for line := range strings.Lines(string(passwd)) {
		if fields := strings.Split(strings.TrimSpace(line), ":"); len(fields) == 7 && fields[2] == uid && line[0] != '#' {
			entry = account{name: fields[0], home: fields[5], shell: fields[6]}
			break
		}
	}
	if !isUsableShell(entry.shell) {
		entry.shell = defaultShell
	}
	return account{name: cmp.Or(entry.name, os.Getenv("USER"), uid), home: cmp.Or(os.Getenv("HOME"), entry.home, "/"), shell: entry.shell}
}

// isUsableShell reports whether a shell can be started. Images often give service
// users nologin or false, but a client with a valid key gets a shell.
func isUsableShell(shell string) bool {
	return path.Base(shell) != "nologin" && path.Base(shell) != "false" && unix.Access(shell, unix.X_OK) == nil
}

// environment returns the container's environment with the variables of a login.
func (a account) environment() []string {
	return append(os.Environ(), "USER="+a.name, "LOGNAME="+a.name, "HOME="+a.home, "SHELL="+a.shell)
}

// directory returns the working directory of new sessions: the home directory if it exists.
func (a account) directory() string {
	if info, err := os.Stat(a.home); err == nil && info.IsDir() {
		return a.home
	}
	return "/"
}
