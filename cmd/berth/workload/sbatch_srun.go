package workload

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"berth/cmd/berth/cli"
)

// commandStart matches what can come before a program's name in a shell script.
const commandStart = `(?m)(?:^|[;&|({])[ \t]*(?:(?:then|else|do|time|exec|nohup|env|eval|\w+=\S*)[ \t]+)*`

var (
	srunCall = regexp.MustCompile(commandStart + `(?:/\S*/)?srun[ \t]`)
	// srunInText also matches a command line that a script builds in a variable or passes to another shell.
	srunInText = regexp.MustCompile(`(?m)^[ \t]*(?:(?:export )?\w+=|[^#\n]*sh -c )["']?srun[\s"']`)
	// slurmCheck matches a script that defines srun, or tests whether it's running under Slurm.
	slurmCheck = regexp.MustCompile(`(?mi)^[^#\n]*(srun\s*\(\)|(function|command -v|which|type|hash) srun|-[nzv] "?\$?\{?SLURM_JOB_?ID|= *"?slurm\b|\bslurm\))`)
	scriptCall = regexp.MustCompile(commandStart + `(?:(?:\S*/)?(?:bash|sh|zsh|source|\.)[ \t]+(?:-\w+[ \t]+)*)?["']?([\w./-]+)`)
	shellFile  = regexp.MustCompile(`\A#!.*sh\b|(?m)^#SBATCH`)
)

// maxScripts limits how many scripts checkSrun reads.
const maxScripts = 32

// checkSrun refuses a command that calls srun, directly or through scripts in the upload dir. Shells carry on after a
// missing program, so the job could succeed without doing anything. A call that may never be reached only gets a warning.
func checkSrun(a *cli.App, dir string, command []string) error {
	const advice = "Remove srun and its options: your command already runs once per node. For one process per GPU, use torchrun"
	names, texts := []string{"the command"}, []string{shellLine(command)}
	if len(command) == 3 && strings.HasSuffix(command[0], "sh") && command[1] == "-c" {
		texts[0] = command[2]
	}
	isOptional := false
	for i := 0; i < min(len(texts), maxScripts); i++ {
		isOptional = isOptional || slurmCheck.MatchString(texts[i]) || i > 0 && dir == "" // the image's script may differ
		if line := findSrun(texts[i]); line > 0 && !isOptional {
			return cli.Usagef("%s calls srun on line %d, but berth doesn't have srun", names[i], line).Advise(advice).
				Advise(`To keep the script working on Slurm, put the call behind "if command -v srun"`)
		} else if line > 0 {
			a.PrintNote("warning: %s may call srun on line %d, but berth doesn't have srun", names[i], line)
			a.PrintNote(advice)
		}
		for _, call := range scriptCall.FindAllStringSubmatch(texts[i], -1) {
			if name := call[1]; filepath.IsLocal(name) && !slices.Contains(names, name) {
				if text := readScriptHead(a.Env, filepath.Join(dir, name)); strings.HasSuffix(name, ".sh") || shellFile.MatchString(text) {
					names, texts = append(names, name), append(texts, text)
				}
			}
		}
	}
	return nil
}

// findSrun returns the line on which a script calls srun, or 0.
func findSrun(script string) int {
	at := srunCall.FindStringIndex(maskShellText(script))
	if at == nil {
		at = srunInText.FindStringIndex(script)
	}
	if at == nil {
		return 0
	}
	return strings.Count(script[:at[1]-1], "\n") + 1
}
