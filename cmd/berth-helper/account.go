package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"strconv"
	"strings"
	"syscall"

	"github.com/moby/sys/user"
	"golang.org/x/sys/unix"

	"berth/runtime/diagnose"
)

const defaultShell = "/bin/sh"

// findShell returns the path of bash, or of sh if the image has no bash. People write their command lines for bash: the
// sh of Debian and Ubuntu doesn't even know "source".
func findShell() string {
	for _, name := range []string{"/bin/bash", "bash", defaultShell, "sh"} {
		if found, err := exec.LookPath(name); err == nil {
			return found
		}
	}
	return defaultShell
}

// runShell replaces this process by the shell of findShell. runShell returns only after an error.
func runShell(args []string) int {
	shell := findShell()
	err := syscall.Exec(shell, append([]string{shell}, args...), os.Environ()) // #nosec G204 -- the user's command in the user's container
	fmt.Fprintf(os.Stderr, "berth: the image has no shell that can run (%s: %v): name a program and its arguments as separate words\n", shell, err)
	return diagnose.ExitNotFound
}

// runUser looks up USER or USER:GROUP as Docker does. runUser prints a user.ExecUser as JSON, or the error.
func runUser(spec string) int {
	found, err := user.GetExecUserPath(spec, &user.ExecUser{Home: "/"}, "/etc/passwd", "/etc/group")
	if err != nil {
		fmt.Println(err)
		return 1
	}
	return exitCodeOf(json.NewEncoder(os.Stdout).Encode(found))
}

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
	if !isUsableShell(entry.shell) || entry.shell == defaultShell { // useradd writes /bin/sh if nobody chooses a shell
		entry.shell = findShell()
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

// directory returns the working directory of new sessions: the home directory if the user can enter it. Clients rely on
// this rule of OpenSSH: scp sends ~/x as the relative path x.
func (a account) directory() string {
	if unix.Access(a.home+"/.", unix.X_OK) == nil {
		return a.home
	}
	return "/"
}
