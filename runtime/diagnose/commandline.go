package diagnose

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// The functions here guess which scripts and programs a command runs, also inside of sh -c "...". Each file becomes a
// suspect, which Explain checks after the command has failed. Only a small part of the shell's syntax is understood.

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
	isLine := false // the shell has the option -c, so its first argument is a command line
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
			commands = append(commands, words)
			words = nil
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
