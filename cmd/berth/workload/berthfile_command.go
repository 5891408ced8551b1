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

// This file reads the commands in berth.yaml, and appends arguments to them. A command is a []string: either a program
// and its arguments (an argv), or a single element that holds a shell script.
//
// Scripts are examined through maskShell, which blanks out comments, quoted text and the contents of brackets without
// changing any offsets. That way, regular expressions only see the script's top-level syntax.

// launcher matches programs that do nothing useful without arguments.
var launcher = regexp.MustCompile(
	`^(python[\d.]*|(ba|da|z)?sh|torchrun|accelerate|deepspeed|mpirun|uv|poetry|conda|node|Rscript|julia|sleep)$`)

// readCommand reads a command or a list of commands, and returns them as a single shell script. If allowArgv is set,
// a list that is clearly one program and its arguments is returned unchanged.
func readCommand(s input.Setting, allowArgv bool) ([]string, error) {
	const noCommand = `expected a command, e.g. "python train.py"`
	if s.IsObject() || s.IsNull() {
		return nil, s.Errorf(noCommand)
	}

	items, err := s.Values()
	if err != nil {
		return nil, err
	}
	code := maskShell(strings.Join(items, "\n"))
	if strings.TrimSpace(code) == "" {
		return nil, s.Errorf(noCommand)
	}

	// A list that starts with a single word could be either one command or several.
	hasSpace := func(item string) bool { return strings.ContainsAny(item, " \n") }
	couldBeArgv := allowArgv && len(items) > 1 && !hasSpace(items[0])
	if !couldBeArgv {
		return []string{joinCommands(items)}, nil
	}

	// It's one command if it starts with a launcher or has a flag, as in [python, train.py] or [make, -j4].
	isFlag := func(item string) bool { return strings.HasPrefix(item, "-") }
	if launcher.MatchString(path.Base(items[0])) || slices.ContainsFunc(items, isFlag) {
		return items, nil
	}

	// It's several if a later item has its own arguments, as in [make, make test].
	if slices.ContainsFunc(items, hasSpace) {
		return []string{joinCommands(items)}, nil
	}
	return nil, s.Errorf("can't tell whether this list is one command or several").
		Advise(`Write "command: %s" for one, or "commands: [%s]" for several`,
			shellLine(items), strings.Join(items, ", "))
}

// joinCommands returns a script that stops at the first command that fails. The failures that set -e ignores are
// handled separately, by strictScript.
func joinCommands(commands []string) string {
	script := strings.Join(output.Map(commands, strings.TrimSpace), "\n")
	if strings.Contains(script, "\n") {
		return "set -e\n" + script
	}
	return script
}

var (
	// lastCommand matches the last pipeline in a masked script. An & that's part of a redirection, as in 2>&1, doesn't
	// start a new command.
	lastCommand = regexp.MustCompile(`(?:[<>|]&|&>|\|\s*\n|[^;&\n])*$`)

	// outputFilters matches the trailing stages of a pipeline if they only process output, as in "| tee log". Group 1
	// is the last character of the command before them, so replacing a match with "$1" removes just the filters.
	outputFilters = regexp.MustCompile(
		`([^|\s])(\s*\|&?\s*(tee|grep|sed|awk|cat|ts|tail|head|tr|cut|sort|gzip|jq)([ \t]([<>]&|[^|;&\n])*)?)+$`)

	// dropsArguments matches commands that would reject or silently ignore appended arguments. In order, they are: an
	// empty command, a pipeline, a (subshell) or {group}, one of the listed shell words, and "sh -c SCRIPT".
	dropsArguments = regexp.MustCompile(
		`^$|[|]|^[({]|^(done|fi|esac|wait|exit)(\s|$)|\b(ba|da|z)?sh\s+(-\S+\s+)*-[a-z]*c\s`)

	// housekeeping matches commands that typically run after the main program, so the arguments aren't meant for them.
	housekeeping = regexp.MustCompile(`^(echo|printf|true|date|ls|cat|cp|mv|rm|touch|tar|rsync|sync|sleep|kill)(\s|$)`)
)

// appendArguments adds arguments from the command line to a task's command. They go wherever the script uses "$@", or
// else after its last command.
func appendArguments(t *task, args []string) ([]string, error) {
	if len(args) == 0 {
		return slices.Clone(t.command), nil
	}

	script := shellLine(t.command)
	isArgv := len(t.command) > 1
	if isArgv && !dropsArguments.MatchString(maskShell(script)) {
		return slices.Concat(t.command, args), nil
	}

	quoted := strings.Join(output.Map(args, cli.ShellQuote), " ")
	if usesArguments(script) {
		return []string{"set -- " + quoted + "\n" + script}, nil
	}

	end, ok := endOfMainCommand(script)
	if !ok {
		return nil, cli.Usagef("%s: can't tell where the arguments go in task %s", t.place, t.name).
			Advise(`Mark the spot with "$@", as in: python train.py "$@" && echo done`)
	}
	return []string{script[:end] + " " + quoted + script[end:]}, nil
}

// endOfMainCommand returns the offset at which a script's last command ends, not counting filters such as "| tee log".
// ok is false if arguments inserted there might not reach the script's main program.
func endOfMainCommand(script string) (end int, ok bool) {
	// Masking preserves offsets, and only the end is cut off, so len(code) is an offset in script too.
	code := strings.TrimRight(maskShell(script), " \t\n;")
	code = outputFilters.ReplaceAllString(code, "$1")
	last := strings.TrimSpace(lastCommand.FindString(code))

	hasHeredoc := strings.Contains(code, "<<")
	isOnlyCommand := last == strings.TrimSpace(code)
	endsWithHousekeeping := housekeeping.MatchString(last) && !isOnlyCommand
	if dropsArguments.MatchString(last) || hasHeredoc || endsWithHousekeeping {
		return 0, false
	}
	return len(code), true
}
