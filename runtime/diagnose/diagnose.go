// Package diagnose finds out why the scripts or programs of a command don't run: the kernel and shells only say "no
// such file" or "exec format error". Explain reads files, so only berth-helper calls Explain, inside of a container.
package diagnose

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Exit codes for a command that can't be started.
const (
	ExitCannotRun = 126
	ExitNotFound  = 127
	exitOfRunc    = 255
)

// maxSuspects limits the files that Explain reads.
const maxSuspects = 32

// use says how a command uses a file.
type use int

const (
	executed        use = iota // by the kernel
	executedByShell            // by the kernel, or by the calling shell if the script has no #!
	readByShell                // as in "sh FILE" and "source FILE"
)

// suspect is a file that a command runs.
type suspect struct {
	name string // as in the command
	dir  string // working directory of the shell, relative to the start of the command
	use  use
}

// Explain returns a sentence that says what is wrong with a script or program of a command that has ended with an exit
// code, and what to do. The result is empty if Explain finds nothing. The working directory and PATH of this process
// must be those of the command.
func Explain(command []string, code int) string {
	for _, s := range suspectsOf(command, code) {
		if sentence := s.check(); sentence != "" {
			return sentence
		}
	}
	return ""
}

// HasSuspects reports whether Explain would read any file.
func HasSuspects(command []string, code int) bool { return len(suspectsOf(command, code)) > 0 }

// suspectsOf returns the files of a command that may have caused the exit code. A script that a shell reads is always
// a suspect, because a shell continues after errors.
func suspectsOf(command []string, code int) []suspect {
	isNotStarted := code == ExitCannotRun || code == ExitNotFound || code == exitOfRunc
	hasFailed := code > 0 && code < ExitCannotRun
	found := slices.DeleteFunc(filesOf(command, "", executed), func(s suspect) bool {
		return s.use != readByShell && !isNotStarted && (!hasFailed || !strings.Contains(s.name, "/"))
	})
	// An entrypoint may have failed to start its first argument. exitOfRunc doesn't count here: runc starts only the
	// entrypoint itself, and many programs exit with 255, such as Python after sys.exit(-1).
	if isNotStarted && code != exitOfRunc && len(command) > 1 && strings.Contains(command[1], "/") && !IsShell(command[0]) {
		found = append(found, suspect{name: command[1], use: executedByShell}) // the command after an entrypoint
	}
	return found[:min(len(found), maxSuspects)]
}

// wrappers are words before the program of a simple command.
var wrappers = []string{"exec", "env", "nohup", "time", "sudo", "then", "else", "do", "{", "!"}

// IsShell reports whether a program is a shell.
func IsShell(program string) bool {
	return slices.Contains([]string{"sh", "ash", "bash", "dash", "fish", "ksh", "mksh", "zsh"}, path.Base(program))
}

// filesOf returns the files that a simple command runs. The shell may come after an entrypoint or after berth-helper.
func filesOf(words []string, dir string, how use) []suspect {
	for len(words) > 0 && (slices.Contains(wrappers, words[0]) || strings.Contains(words[0], "=")) {
		words = words[1:]
	}
	if len(words) == 0 {
		return nil
	}
	if len(words) > 1 && (words[0] == "source" || words[0] == ".") {
		return []suspect{{words[1], dir, readByShell}}
	}
	var found []suspect
	if !IsShell(words[0]) && !strings.HasPrefix(words[0], "/.berth/") {
		found = append(found, suspect{words[0], dir, how})
	}
	if shell := slices.IndexFunc(words, IsShell); shell >= 0 {
		found = append(found, filesOfShell(words[shell+1:], dir)...)
	}
	return found
}

// filesOfShell returns the files that a shell with the given arguments runs.
func filesOfShell(args []string, dir string) []suspect {
	isLine := false
	for _, arg := range args {
		switch {
		case strings.HasPrefix(arg, "-"):
			isLine = isLine || !strings.HasPrefix(arg, "--") && strings.Contains(arg, "c")
		case isLine:
			return filesOfLine(arg, dir)
		default:
			return []suspect{{arg, dir, readByShell}}
		}
	}
	return nil
}

// filesOfLine returns the files that a shell command line runs. The only shell builtin whose effect is tracked is cd.
func filesOfLine(line, dir string) (found []suspect) {
	for _, words := range splitLine(line) {
		if len(words) == 2 && words[0] == "cd" {
			dir = resolve(dir, words[1])
		} else {
			found = append(found, filesOf(words, dir, executedByShell)...)
		}
	}
	return found
}

var (
	// token matches a separator of commands, the start of a here-document, or a word with its quotes.
	token = regexp.MustCompile(`(?s)[;&|()\n]|<<|(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s;&|()<'"\\])+`)
	// quoted matches a part of a word in quotes or after a backslash. One of the groups has the text.
	quoted = regexp.MustCompile(`(?s)'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)`)
)

// splitLine returns the words of each simple command of a line for the shell, up to the first here-document. Only ~/ is
// expanded: other words that the shell would expand name no file, so Explain says nothing about them.
func splitLine(line string) (commands [][]string) {
	var words []string
	for _, text := range token.FindAllString(strings.ReplaceAll(line, "\\\n", ""), -1) {
		if text == "<<" {
			break
		}
		if strings.ContainsAny(text[:1], ";&|()\n") {
			commands, words = append(commands, words), nil
			continue
		}
		word := quoted.ReplaceAllString(text, "$1$2$3")
		if strings.HasPrefix(text, "~/") {
			word = os.Getenv("HOME") + word[1:]
		}
		words = append(words, word)
	}
	return append(commands, words)
}

// resolve returns the path of name for a process in dir.
func resolve(dir, name string) string {
	if path.IsAbs(name) {
		return name
	}
	return path.Join(dir, name)
}
