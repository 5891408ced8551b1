package workload

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/model"
)

// People who come from the Slurm scheduler often submit scripts written for its sbatch command. This file lets berth
// run point out the parts of those scripts that won't work.

var (
	// sbatchLine matches a line with options for Slurm's sbatch, up to a comment.
	sbatchLine = regexp.MustCompile(`(?m)^#SBATCH(\s[^#\n]*)`)
	// slurmVariable matches a reference to a Slurm variable in a shell script.
	slurmVariable = regexp.MustCompile(`\$\{?(SLURM_[A-Z_]{1,40})`)
	// sbatchOption matches the name of a long or short option on an #SBATCH line.
	sbatchOption = regexp.MustCompile(`\s(--[a-z][a-z-]{0,30}|-[a-zA-Z])`)
)

// These constants limit the search for #SBATCH lines.
const (
	maxScriptWords = 16       // how many words of a command are tried as script names
	maxScriptHead  = 64 << 10 // how many bytes are read from each script
)

// noteSlurmScripts warns about #SBATCH lines and Slurm variables, which have no effect in berth. It looks in the
// command and in any local scripts that the command names. dir is the local counterpart of the directory that the
// command starts in, or empty if there is none.
func noteSlurmScripts(a *cli.App, dir string, command []string, isArray bool) {
	// source names where text came from, for use in the warnings.
	note := func(source, text string) {
		noteSbatchOptions(a, source, text)
		noteSlurmVariables(a, source, text, isArray)
	}

	line := strings.Join(command, "\n")
	note("the command", line)

	words := strings.Fields(line)
	for _, word := range words[:min(len(words), maxScriptWords)] {
		if filepath.IsLocal(word) {
			note(word, readScriptHead(a.Env, filepath.Join(dir, word)))
		}
	}
}

// noteSlurmVariables warns about Slurm variables that text uses but that won't be set in the job.
func noteSlurmVariables(a *cli.App, source, text string, isArray bool) {
	var names []string
	for _, match := range slurmVariable.FindAllStringSubmatch(text, -1) {
		name := match[1]
		provided := isArray && (name == model.SlurmIndexVariable || name == model.SlurmSizeVariable)
		if !provided && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}

	if len(names) > 0 {
		a.PrintNote("warning: %s uses Slurm variables that won't be set: %s", source, strings.Join(names, ", "))
		a.PrintNote("--array sets %s and %s. For the rest, see docs/getting-started/slurm.md",
			model.SlurmIndexVariable, model.SlurmSizeVariable)
	}
}

// readScriptHead returns the beginning of a file, or "" if it isn't a readable regular file.
func readScriptHead(env local.Env, path string) string {
	// Check the type first, because opening a named pipe would block.
	if info, err := os.Stat(env.Path(path)); err != nil || !info.Mode().IsRegular() {
		return ""
	}

	file, err := os.Open(env.Path(path)) // #nosec G304 -- the user has named the file
	if err != nil {
		return ""
	}
	defer file.Close()

	head, _ := io.ReadAll(io.LimitReader(file, maxScriptHead)) // a partial read is good enough for a warning
	return string(head)
}

// noteSbatchOptions warns that the #SBATCH lines in text are ignored, and suggests a replacement for each option.
func noteSbatchOptions(a *cli.App, source, text string) {
	var options []string
	for _, line := range sbatchLine.FindAllStringSubmatch(text, -1) {
		for _, option := range sbatchOption.FindAllStringSubmatch(line[1], -1) {
			if !slices.Contains(options, option[1]) {
				options = append(options, option[1])
			}
		}
	}

	if len(options) > 0 {
		a.PrintNote("warning: #SBATCH lines in %s are ignored; use flags instead", source)
	}

	for _, option := range options {
		if hint := cli.SlurmHint(option); hint != "" {
			a.PrintNote("  %s: %s", option, hint)
		} else {
			a.PrintNote("  %s: see berth run --help", option)
		}
	}
}

// refuseScriptAsName rejects a script given in place of the job's name, which is a habit from sbatch.
func refuseScriptAsName(env local.Env, args, command []string) error {
	if len(args) == 0 || len(command) > 0 {
		return nil
	}
	if !strings.ContainsAny(args[0], "./") || readScriptHead(env, args[0]) == "" {
		return nil
	}
	return cli.Usagef("expected a job name, but %s is a file", args[0]).
		Advise("To run a local script: `%s`", cli.SlurmCommands["sbatch"])
}
