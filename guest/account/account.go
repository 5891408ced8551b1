// Package account looks up a container user's name, home directory and shell.
package account

import (
	"cmp"
	"os"
	"os/exec"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const defaultShell = "/bin/sh"

// FindShell returns the path of bash, or of sh if the image has no bash. People write their commands for bash, and sh
// on Debian and Ubuntu doesn't even support "source".
func FindShell() string {
	for _, name := range []string{"/bin/bash", "bash", defaultShell, "sh"} {
		if found, err := exec.LookPath(name); err == nil {
			return found
		}
	}
	return defaultShell
}

// Account describes the user that this process runs as. Its children and SSH sessions run as the same user.
type Account struct {
	Name, Home, Shell string
}

// Current looks up the current user in the image's /etc/passwd. $HOME overrides the home directory listed there,
// because $HOME may have been set to a directory on the container's volume.
func Current() Account {
	uid := strconv.Itoa(os.Getuid())

	var entry Account
	passwd, _ := os.ReadFile("/etc/passwd") // not every image has one
	for line := range strings.Lines(string(passwd)) {
		fields := strings.Split(strings.TrimSpace(line), ":") // name:password:uid:gid:comment:home:shell
		if len(fields) == 7 && fields[2] == uid && line[0] != '#' {
			entry = Account{Name: fields[0], Home: fields[5], Shell: fields[6]}
			break
		}
	}

	// Treat /bin/sh as no preference, because that's what useradd writes if nobody chooses a shell.
	if !isUsableShell(entry.Shell) || entry.Shell == defaultShell {
		entry.Shell = FindShell()
	}

	return Account{
		Name:  cmp.Or(entry.Name, os.Getenv("USER"), uid),
		Home:  cmp.Or(os.Getenv("HOME"), entry.Home, "/"),
		Shell: entry.Shell,
	}
}

// isUsableShell reports whether shell is an executable that gives the user a session. Images often set a service
// user's shell to nologin or false. Those don't count, because a client with a valid key should still get a shell.
func isUsableShell(shell string) bool {
	name := path.Base(shell)
	if name == "nologin" || name == "false" {
		return false
	}
	return unix.Access(shell, unix.X_OK) == nil
}

// Environment returns the container's environment plus the variables that a login sets.
func (a Account) Environment() []string {
	return append(os.Environ(), "USER="+a.Name, "LOGNAME="+a.Name, "HOME="+a.Home, "SHELL="+a.Shell)
}

// Directory returns the working directory for new sessions: the home directory if the user can enter it, or else "/".
// OpenSSH does the same, and clients rely on it. For example, scp sends ~/x as the relative path x.
func (a Account) Directory() string {
	if unix.Access(a.Home+"/.", unix.X_OK) == nil {
		return a.Home
	}
	return "/"
}
