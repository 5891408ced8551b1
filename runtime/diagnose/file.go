package diagnose

import (
	"bytes"
	"debug/elf"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"regexp"
	goruntime "runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// headSize is how many bytes of a file are read.
const headSize = 4096

// architectures has the names that images use for the processors of GPU hosts.
var architectures = map[elf.Machine]string{
	elf.EM_X86_64:  "amd64",
	elf.EM_AARCH64: "arm64",
	elf.EM_PPC64:   "ppc64le",
	elf.EM_386:     "386",
}

// check returns a sentence for the user that says why s can't run. A suspect is a script or program that a failed
// command names. The result is empty if check finds no cause, or if the file doesn't exist.
func (s suspect) check() string {
	name := resolve(s.dir, s.name)
	isOutsideOfPath := false
	if s.use != readByShell && !strings.Contains(s.name, "/") {
		found, err := exec.LookPath(s.name)
		switch {
		case err == nil:
			name = found
		case path.Ext(name) == "": // may be a command of the shell itself
			return ""
		default:
			isOutsideOfPath = true
		}
	}

	info, err := os.Stat(name)
	if err != nil || !info.Mode().IsRegular() {
		return ""
	}
	if isOutsideOfPath {
		return fmt.Sprintf("%s isn't in PATH. Use %s instead", s.name, quote("./"+s.name))
	}

	file, err := os.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0) // #nosec G304 -- in the container, for its user
	if err != nil {
		return ""
	}
	defer file.Close()

	head, _ := io.ReadAll(io.LimitReader(file, headSize)) // after an error, the bytes until then are checked
	switch {
	case s.hasWindowsLineEnds(string(head)):
		return fmt.Sprintf(`%s has Windows (CRLF) line endings. To convert it: sed -i 's/\r$//' %s`, name, quote(name))
	case s.use == readByShell:
		return ""
	case info.Mode()&0o111 == 0:
		return fmt.Sprintf("%s isn't executable. To fix it: chmod +x %s", name, quote(name))
	case bytes.HasPrefix(head, []byte(elf.ELFMAG)):
		return checkProgram(name, file)
	}
	return s.checkScript(name, string(head))
}

// hasWindowsLineEnds reports whether line ends break the script that begins with head. Only shells and the line with #!
// are sensitive: Python reads both kinds of line ends.
func (s suspect) hasWindowsLineEnds(head string) bool {
	first, _, _ := strings.Cut(head, "\n")
	interpreter := interpreterOf(head)
	forShell := s.use == readByShell || interpreter == "" || IsShell(interpreter)
	return !strings.Contains(head, "\x00") && (strings.HasSuffix(first, "\r") || forShell && strings.Contains(head, "\r\n"))
}

// interpreterOf returns the program that the line with #! names, also through env; empty: there is no such line.
func interpreterOf(head string) string {
	first, _, _ := strings.Cut(head, "\n")
	line, ok := strings.CutPrefix(first, "#!")
	words := strings.Fields(line)
	switch {
	case !ok || len(words) == 0:
		return ""
	case len(words) == 2 && path.Base(words[0]) == "env" && exists(words[0]):
		return words[1]
	}
	return words[0]
}

func exists(program string) bool {
	_, err := exec.LookPath(program)
	return err == nil
}

// checkScript checks an executable file that isn't a program for Linux.
func (s suspect) checkScript(name, head string) string {
	switch interpreter := interpreterOf(head); {
	case interpreter != "" && !exists(interpreter):
		return fmt.Sprintf("%s needs interpreter %s, which isn't in the image. Change the #! line or use another image", name, interpreter)
	case interpreter != "":
		return ""
	case strings.Contains(head, "\x00"):
		return name + " isn't a Linux executable (it may be for macOS or Windows). Rebuild it for Linux"
	case s.use == executed || path.Ext(name) == ".py" || strings.HasPrefix(head, "\ufeff"):
		return name + " doesn't start with a shebang. Put #!/bin/sh or #!/usr/bin/env python3 at the very start of the file"
	}
	return ""
}

// checkProgram checks a file in the format ELF.
func checkProgram(name string, file io.ReaderAt) string {
	program, err := elf.NewFile(file)
	if err != nil {
		return ""
	}

	architecture, known := architectures[program.Machine]
	if !known {
		architecture = program.Machine.String()
	}

	runsHere := architecture == goruntime.GOARCH || architecture == "386" && goruntime.GOARCH == "amd64"
	if !runsHere {
		return fmt.Sprintf("%s is built for %s, but this node is %s. Rebuild the binary or image for linux/%[3]s",
			name, architecture, goruntime.GOARCH)
	}

	for _, part := range program.Progs {
		if part.Type != elf.PT_INTERP {
			continue
		}
		text, _ := io.ReadAll(io.LimitReader(part.Open(), headSize)) // an error leaves no name
		if loader := strings.TrimRight(string(text), "\x00"); loader != "" && !exists(loader) {
			return fmt.Sprintf("%s was built for a different C library: loader %s isn't in the image. Rebuild it inside this image", name, loader)
		}
	}
	return ""
}

var plainWord = regexp.MustCompile(`^[\w./][\w./+-]*$`)

// quote quotes a path for a shell.
func quote(name string) string {
	if plainWord.MatchString(name) {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
