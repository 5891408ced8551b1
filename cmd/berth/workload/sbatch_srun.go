package workload

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"berth/cmd/berth/cli"
	"berth/model"
	"berth/model/process"
)

// commandStart matches what can come before a program's name in a shell script.
const commandStart = `(?m)(?:^|[;&|({])[ \t]*(?:(?:then|else|do|time|exec|nohup|env|eval|\w+=\S*)[ \t]+)*`

var (
	srunCall = regexp.MustCompile(commandStart + `(?:/\S*/)?srun[ \t]`)
	// orElse matches the rest of a command and the start of its alternative after ||.
	orElse = regexp.MustCompile(`\A(?:[<>]&|&>|[^;&|\n])*\|\|\s*(?:[({]\s*(?:(?:echo|printf) [^;)\n]*[;\n]\s*)?)?([^\s;&)]+)`)
	// givesUp matches an alternative that doesn't do the work.
	givesUp = regexp.MustCompile(`^(true|false|:|}|echo|printf|exit|return|break|continue|\w+=(\d+|\$\?))$`)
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
// A script with a fallback may succeed without srun.
func (r *runFlags) checkSrun(a *cli.App, dir string, command []string) error {
	const advice = "Remove srun and its options: your command already runs once per node. For one process per GPU, use torchrun"
	optional := process.EnvVar{Name: process.SrunOptionalVariable, Value: "1"}
	if slices.Contains(r.request.Env, optional) {
		return nil
	}
	names, texts := []string{"the command"}, []string{shellLine(command)}
	if len(command) == 3 && strings.HasSuffix(command[0], "sh") && command[1] == "-c" {
		texts[0] = command[2]
	}
	isOptional, hasFallback, hasBareCall := false, false, false
	for i := 0; i < min(len(texts), maxScripts); i++ {
		isOptional = isOptional || slurmCheck.MatchString(texts[i]) || i > 0 && dir == "" // the image's script may differ
		line, fallsBack := findSrun(texts[i])
		hasFallback, hasBareCall = hasFallback || fallsBack, hasBareCall || line > 0
		if line > 0 && !isOptional {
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
	if hasFallback && !hasBareCall {
		model.Overlay(&r.request.Spec, &model.Spec{Env: []process.EnvVar{optional}})
	}
	return nil
}

// findSrun returns the first line on which a script needs srun, or 0. A call like "srun train || train" only sets hasFallback.
func findSrun(script string) (line int, hasFallback bool) {
	code := maskShellText(script)
	for _, at := range slices.Concat(srunCall.FindAllStringIndex(code, -1), srunInText.FindAllStringIndex(script, -1)) {
		if m := orElse.FindStringSubmatch(code[at[1]-1:]); m == nil || givesUp.MatchString(m[1]) {
			return strings.Count(script[:at[1]-1], "\n") + 1, hasFallback
		}
		hasFallback = true
	}
	return 0, hasFallback
}
