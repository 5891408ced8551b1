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

// headSize is how many bytes are read from the start of each file.
const headSize = 4096

// architectures maps the CPU types found in GPU nodes to the names that container images use for them.
var architectures = map[elf.Machine]string{
	elf.EM_X86_64:  "amd64",
	elf.EM_AARCH64: "arm64",
	elf.EM_PPC64:   "ppc64le",
	elf.EM_386:     "386",
}

// check returns a message for the user that says why s, a script or program named in a failed command, can't run. It
// returns "" if it finds no cause or the file doesn't exist.
func (s suspect) check() string {
	name, notInPath := s.locate()
	if notInPath && path.Ext(name) == "" {
		return "" // possibly a shell builtin
	}

	info, err := os.Stat(name)
	if err != nil || !info.Mode().IsRegular() {
		return ""
	}
	if notInPath {
		// The file is in the working directory, so that's the one the user meant.
		return fmt.Sprintf("%s isn't in PATH. Use %s instead", s.name, quote("./"+s.name))
	}

	file, err := os.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0) // #nosec G304 -- in the container, for its user
	if err != nil {
		return ""
	}
	defer file.Close()

	head, _ := io.ReadAll(io.LimitReader(file, headSize)) // on error, check whatever was read
	switch {
	case s.hasWindowsLineEnds(string(head)):
		return fmt.Sprintf(`%s has Windows (CRLF) line endings. To convert it: sed -i 's/\r$//' %s`, name, quote(name))
	case s.use == readByShell:
		return "" // the file needs neither execute permission nor a #! line
	case info.Mode()&0o111 == 0:
		return fmt.Sprintf("%s isn't executable. To fix it: chmod +x %s", name, quote(name))
	case bytes.HasPrefix(head, []byte(elf.ELFMAG)):
		return checkProgram(name, file)
	}
	return s.checkScript(name, string(head))
}

// locate returns the path of the suspect's file. A bare name that's executed is looked up in PATH. If that fails,
// notInPath is true. In that case, and for all other names, the path is resolved against the working directory.
func (s suspect) locate() (name string, notInPath bool) {
	name = resolve(s.dir, s.name)
	if s.use == readByShell || strings.Contains(s.name, "/") {
		return name, false
	}

	found, err := exec.LookPath(s.name)
	if err != nil {
		return name, true
	}
	return found, false
}

// hasWindowsLineEnds reports whether the script that starts with head has CRLF line endings that break it. They only
// matter to shells and in the #! line. Python, for example, accepts them.
func (s suspect) hasWindowsLineEnds(head string) bool {
	if strings.Contains(head, "\x00") {
		return false // a binary file
	}

	firstLine, _, _ := strings.Cut(head, "\n")
	if strings.HasSuffix(firstLine, "\r") {
		return true
	}

	interpreter := interpreterOf(head)
	shellScript := s.use == readByShell || interpreter == "" || IsShell(interpreter)
	return shellScript && strings.Contains(head, "\r\n")
}

// interpreterOf returns the program named in a script's #! line, or "" if there is no such line. For
// "#!/usr/bin/env python3", it returns "python3". head is the beginning of the script.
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

// checkScript returns a message that says why an executable file that isn't an ELF binary can't run, or "".
func (s suspect) checkScript(name, head string) string {
	interpreter := interpreterOf(head)
	if interpreter != "" {
		if exists(interpreter) {
			return ""
		}
		return fmt.Sprintf("%s needs interpreter %s, which isn't in the image. Change the #! line or use another image",
			name, interpreter)
	}
	if strings.Contains(head, "\x00") {
		return name + " isn't a Linux executable (it may be for macOS or Windows). Rebuild it for Linux"
	}

	// The file is a script without a #! line, so the kernel refuses it. If a shell started it, the shell then runs it
	// as a shell script. That's wrong for Python, and for a script whose #! line is hidden by a byte order mark.
	noShellFallback := s.use == executed
	hasBOM := strings.HasPrefix(head, "\ufeff")
	if noShellFallback || path.Ext(name) == ".py" || hasBOM {
		return name + " doesn't start with a shebang. Put #!/bin/sh or #!/usr/bin/env python3 at the very start of the file"
	}
	return ""
}

// checkProgram returns a message that says why an ELF binary can't run, or "".
func checkProgram(name string, file io.ReaderAt) string {
	program, err := elf.NewFile(file)
	if err != nil {
		return ""
	}

	architecture, known := architectures[program.Machine]
	if !known {
		architecture = program.Machine.String()
	}

	runsHere := architecture == goruntime.GOARCH || (architecture == "386" && goruntime.GOARCH == "amd64")
	if !runsHere {
		return fmt.Sprintf("%s is built for %s, but this node is %s. Rebuild the binary or image for linux/%[3]s",
			name, architecture, goruntime.GOARCH)
	}

	// A dynamically linked binary names its loader, which must exist in the image.
	for _, segment := range program.Progs {
		if segment.Type != elf.PT_INTERP {
			continue
		}

		text, _ := io.ReadAll(io.LimitReader(segment.Open(), headSize)) // on error, there's no name to check
		loader := strings.TrimRight(string(text), "\x00")
		if loader != "" && !exists(loader) {
			return fmt.Sprintf(
				"%s was built for a different C library: loader %s isn't in the image. Rebuild it inside this image",
				name, loader)
		}
	}
	return ""
}

// plainWord matches a path that needs no quoting in a shell.
var plainWord = regexp.MustCompile(`^[\w./][\w./+-]*$`)

// quote quotes a path for a shell.
func quote(name string) string {
	if plainWord.MatchString(name) {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
