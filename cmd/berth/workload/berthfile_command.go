package workload

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/input"
	"berth/cmd/berth/output"
)

// launcher matches programs that do nothing useful without arguments.
var launcher = regexp.MustCompile(`^(python[\d.]*|(ba|da|z)?sh|torchrun|accelerate|deepspeed|mpirun|uv|poetry|conda|node|Rscript|julia|sleep)$`)

// readCommand reads a command or a list of commands, and returns them as a single shell script. If allowArgv is set,
// a list that is clearly one program and its arguments is returned unchanged.
func readCommand(s input.Setting, mayBeArguments bool) ([]string, error) {
	items, err := s.Values()
	if s.IsObject() || s.IsNull() || err == nil && strings.TrimSpace(maskShell(strings.Join(items, "\n"))) == "" {
		return nil, s.Errorf(`expected a command, e.g. "python train.py"`)
	} else if err != nil {
		return nil, err
	}

	// A list that starts with a single word could be either one command or several.
	hasSpace := func(item string) bool { return strings.ContainsAny(item, " \n") }
	isFlag := func(item string) bool { return strings.HasPrefix(item, "-") }
	switch {
	case !mayBeArguments || len(items) == 1 || hasSpace(items[0]):
	case launcher.MatchString(path.Base(items[0])) || slices.ContainsFunc(items, isFlag):
		return items, nil
	case !slices.ContainsFunc(items, hasSpace):
		return nil, s.Errorf("can't tell whether this list is one command or several").
			Advise(`Write "command: %s" for one, or "commands: [%s]" for several`, shellLine(items), strings.Join(items, ", "))
	}
	return []string{joinCommands(items)}, nil
}

// joinCommands returns a script that stops at the first command that fails. strictScript covers the failures that
// set -e misses.
func joinCommands(commands []string) string {
	script := strings.Join(output.Map(commands, strings.TrimSpace), "\n")
	if strings.Contains(script, "\n") {
		return "set -e\n" + script
	}
	return script
}

var (
	// lastCommand matches the last pipeline in the output of maskShell. An & in a redirection doesn't separate
	// commands.
	lastCommand = regexp.MustCompile(`(?:[<>|]&|&>|\|\s*\n|[^;&\n])*$`)

	// outputFilters matches the end of a pipeline that only processes a program's output.
	outputFilters = regexp.MustCompile(`([^|\s])(\s*\|&?\s*(tee|grep|sed|awk|cat|ts|tail|head|tr|cut|sort|gzip|jq)([ \t]([<>]&|[^|;&\n])*)?)+$`)
	// dropsArguments matches commands that would reject or silently ignore appended arguments.
	dropsArguments = regexp.MustCompile(`^$|[|]|^[({]|^(done|fi|esac|wait|exit)(\s|$)|\b(ba|da|z)?sh\s+(-\S+\s+)*-[a-z]*c\s`)
	// housekeeping matches commands that usually follow the program for which the arguments are meant.
	housekeeping = regexp.MustCompile(`^(echo|printf|true|date|ls|cat|cp|mv|rm|touch|tar|rsync|sync|sleep|kill)(\s|$)`)
)

// appendArguments adds arguments from the command line to a task's command. They go wherever the script uses "$@", or
// else after its last command.
func appendArguments(of *task, typed []string) ([]string, error) {
	if len(typed) == 0 || len(of.command) > 1 && !dropsArguments.MatchString(maskShell(shellLine(of.command))) {
		return slices.Concat(of.command, typed), nil
	}

	script := shellLine(of.command)
	arguments := strings.Join(output.Map(typed, cli.ShellQuote), " ")
	if usesArguments(script) {
		return []string{"set -- " + arguments + "\n" + script}, nil
	}

	code := outputFilters.ReplaceAllString(strings.TrimRight(maskShell(script), " \t\n;"), "$1")
	last := strings.TrimSpace(lastCommand.FindString(code))
	if dropsArguments.MatchString(last) || strings.Contains(code, "<<") || housekeeping.MatchString(last) && last != strings.TrimSpace(code) {
		return nil, cli.Usagef("%s: can't tell where the arguments go in task %s", of.place, of.name).
			Advise(`Mark the spot with "$@", as in: python train.py "$@" && echo done`)
	}
	return []string{script[:len(code)] + " " + arguments + script[len(code):]}, nil
}
