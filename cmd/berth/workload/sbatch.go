package workload

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"berth/cmd/berth/cli"
)

var (
	// sbatchLine matches a line with options for Slurm's sbatch, up to a comment.
	sbatchLine   = regexp.MustCompile(`(?m)^#SBATCH(\s[^#\n]*)`)
	sbatchOption = regexp.MustCompile(`\s(--[a-z][a-z-]{0,30}|-[a-zA-Z])`)
)

// Limits of the search for #SBATCH lines.
const (
	maxScriptWords = 16       // words of a command that are tried as names of scripts
	maxScriptHead  = 16 << 10 // bytes at the beginning of a script
)

// noteSbatchLines tells the user that the #SBATCH lines in a command, or in the local scripts that the command names,
// have no effect, and what to use instead. dir is the directory in whose copy the command starts; empty: none.
func noteSbatchLines(a *cli.App, dir string, command []string) {
	line := strings.Join(command, "\n")
	noteSbatchOptions(a, "the command", line)
	words := strings.Fields(line)
	for _, word := range words[:min(len(words), maxScriptWords)] {
		if filepath.IsLocal(word) {
			noteSbatchOptions(a, word, readScriptHead(filepath.Join(dir, word)))
		}
	}
}

// readScriptHead returns the beginning of a regular file, or "".
func readScriptHead(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // the opening of a named pipe would block
		return ""
	}
	file, err := os.Open(path) // #nosec G304 -- the user has named the file
	if err != nil {
		return ""
	}
	defer file.Close()
	head, _ := io.ReadAll(io.LimitReader(file, maxScriptHead)) // error ignored: the text is only for a note
	return string(head)
}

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
		a.PrintNote("the #SBATCH lines of %s have no effect: only the flags of this command count", source)
	}
	for _, option := range options {
		if hint := cli.SlurmHint(option); hint != "" {
			a.PrintNote("  %s: %s", option, hint)
		} else {
			a.PrintNote("  %s: see berth job submit --help", option)
		}
	}
}

// refuseScriptAsName refuses a script in place of a job's name, which is a habit from sbatch.
func refuseScriptAsName(args, command []string) error {
	if len(args) == 0 || len(command) > 0 || !strings.ContainsAny(args[0], "./") || readScriptHead(args[0]) == "" {
		return nil
	}
	return cli.Usagef("%s is a file, but the argument is the name of the job. To run a script of this directory, use %s", args[0], cli.SlurmCommands["sbatch"])
}
