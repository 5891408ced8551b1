package diagnose

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// The functions in this file guess which scripts and programs a command runs, including inside sh -c "...". They
// understand only a small subset of shell syntax. Each file they find becomes a suspect, which Explain checks after the
// command fails.

// wrappers lists the words that can come before the program name in a simple command.
var wrappers = []string{"exec", "env", "nohup", "time", "sudo", "then", "else", "do", "{", "!"}

// IsShell reports whether a program is a shell.
func IsShell(program string) bool {
	return slices.Contains([]string{"sh", "ash", "bash", "dash", "fish", "ksh", "mksh", "zsh"}, path.Base(program))
}

// filesOf returns the files that a simple command runs in dir. how says how the command's program is started. It looks
// for a shell anywhere in words, because the shell may follow an entrypoint or berth-helper.
func filesOf(words []string, dir string, how use) []suspect {
	// Skip wrappers and variable assignments.
	for len(words) > 0 && (slices.Contains(wrappers, words[0]) || strings.Contains(words[0], "=")) {
		words = words[1:]
	}

	if len(words) == 0 {
		return nil
	}
	if len(words) > 1 && (words[0] == "source" || words[0] == ".") {
		return []suspect{{name: words[1], dir: dir, use: readByShell}}
	}

	// The program itself is a suspect, unless it's a shell or one of berth's own programs.
	var found []suspect
	if !IsShell(words[0]) && !strings.HasPrefix(words[0], "/.berth/") {
		found = append(found, suspect{name: words[0], dir: dir, use: how})
	}
	if shell := slices.IndexFunc(words, IsShell); shell >= 0 {
		found = append(found, filesOfShell(words[shell+1:], dir)...)
	}
	return found
}

// filesOfShell returns the files that a shell with the given arguments runs.
func filesOfShell(args []string, dir string) []suspect {
	commandMode := false // set by -c, which makes the first non-option argument a command line
	for _, arg := range args {
		switch {
		case strings.HasPrefix(arg, "--"):
			// Long options don't matter here.
		case strings.HasPrefix(arg, "-"):
			if strings.Contains(arg, "c") {
				commandMode = true
			}
		case commandMode:
			return filesOfLine(arg, dir)
		default:
			return []suspect{{name: arg, dir: dir, use: readByShell}}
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
	// token matches a command separator, the start of a here-document, or a word including its quotes.
	token = regexp.MustCompile(`(?s)[;&|()\n]|<<|(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s;&|()<'"\\])+`)
	// quoted matches a quoted or backslash-escaped part of a word. One of the three groups captures the bare text.
	quoted = regexp.MustCompile(`(?s)'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)`)
)

// splitLine splits a shell command line into simple commands, and each of those into words. It stops at the first
// here-document. Only ~/ is expanded. Other words that the shell would expand won't match a file, so Explain says
// nothing about them.
func splitLine(line string) (commands [][]string) {
	line = strings.ReplaceAll(line, "\\\n", "") // join continuation lines

	var words []string
	for _, text := range token.FindAllString(line, -1) {
		if text == "<<" {
			break
		}

		// A separator ends the current simple command.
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

// resolve returns the path that name refers to when the working directory is dir.
func resolve(dir, name string) string {
	if path.IsAbs(name) {
		return name
	}
	return path.Join(dir, name)
}
