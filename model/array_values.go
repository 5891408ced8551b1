package model

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// An array is a job that expands into many similar tasks. Its command and environment can contain placeholders such as
// {lr}, which each task replaces with its own values.

// bracedName matches {name}. It also matches ${name} and {{name}}, so that findPlaceholders can skip them whole.
var bracedName = regexp.MustCompile(`\$?\{+[a-zA-Z][a-zA-Z0-9_.-]*\}+`)

// sweepPlaceholder is one occurrence of {name} in a string.
type sweepPlaceholder struct {
	name       string
	start, end int // byte offsets, including the braces
}

// findPlaceholders returns each {name} in text that has a value. It skips the shell's ${name} and the {{name}} of
// template languages.
func findPlaceholders(text string, values map[string]string) []sweepPlaceholder {
	var found []sweepPlaceholder
	for _, match := range bracedName.FindAllStringIndex(text, -1) {
		start, end := match[0], match[1]

		// For ${name} and {{name}}, this yields "{name", which is never a key in values.
		name, _, _ := strings.Cut(text[start+1:end], "}")
		if _, known := values[name]; known {
			found = append(found, sweepPlaceholder{name: name, start: start, end: start + len(name) + len("{}")})
		}
	}
	return found
}

// replaceEach returns text with replacement(i) in place of found[i].
func replaceEach(text string, found []sweepPlaceholder, replacement func(i int) string) string {
	var out strings.Builder
	copiedTo := 0
	for i, p := range found {
		out.WriteString(text[copiedTo:p.start])
		out.WriteString(replacement(i))
		copiedTo = p.end
	}
	out.WriteString(text[copiedTo:])
	return out.String()
}

// replacePlaceholders replaces the placeholders in text without any escaping. Use it for text that no shell reads.
func replacePlaceholders(text string, values map[string]string) string {
	found := findPlaceholders(text, values)
	return replaceEach(text, found, func(i int) string {
		return values[found[i].name]
	})
}

// replaceInCommand replaces the placeholders in the command that follows entrypoint. Values reach the program
// unchanged, even when they pass through a shell script. An argument that consists only of a placeholder is dropped if
// its value is empty.
func replaceInCommand(entrypoint, command []string, values map[string]string) (out []string) {
	for at, word := range command {
		replace := replacePlaceholders
		if isShellScriptNext(slices.Concat(entrypoint, command[:at])) {
			replace = replaceInScript
		}

		replaced := replace(word, values)
		becameEmpty := replaced == "" && word != ""
		if !becameEmpty {
			out = append(out, replaced)
		}
	}
	return out
}

// shellScriptFlag matches the shell flags that take a script as their argument, such as -c and -lc.
var shellScriptFlag = regexp.MustCompile(`^-[a-z]*c$`)

// isShellScriptNext reports whether the argument after words is a shell script, as it is after "bash -e -c".
func isShellScriptNext(words []string) bool {
	if len(words) == 0 || !shellScriptFlag.MatchString(words[len(words)-1]) {
		return false
	}

	// The program is the last word that isn't an option. "pipefail" is the argument in "-o pipefail".
	for _, word := range slices.Backward(words) {
		if !strings.HasPrefix(word, "-") && word != "pipefail" {
			return slices.Contains([]string{"sh", "bash", "dash", "zsh"}, path.Base(word))
		}
	}
	return false
}

// SweepVariable returns the name of the environment variable for a sweep parameter, such as BERTH_SWEEP_MODEL_LR.
func SweepVariable(name string) string {
	name = strings.NewReplacer(".", "_", "-", "_").Replace(name)
	return "BERTH_SWEEP_" + strings.ToUpper(name)
}
