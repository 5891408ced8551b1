package model

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// The command and the environment of an array have placeholders such as {lr}, which each task replaces by its values.

var bracedName = regexp.MustCompile(`\$?\{+[a-zA-Z][a-zA-Z0-9_.-]*\}+`)

// sweepPlaceholder is one occurrence of {name} in a text.
type sweepPlaceholder struct {
	name       string
	start, end int // byte offsets, including the braces
}

// findPlaceholders returns each {name} that has a value. It skips the ${name} of shells and the {{name}} of template
// languages.
func findPlaceholders(text string, values map[string]string) []sweepPlaceholder {
	var found []sweepPlaceholder
	for _, at := range bracedName.FindAllStringIndex(text, -1) {
		name, _, _ := strings.Cut(text[at[0]+1:at[1]], "}")
		if _, known := values[name]; known {
			found = append(found, sweepPlaceholder{name: name, start: at[0], end: at[0] + len(name) + len("{}")})
		}
	}
	return found
}

// replaceEach returns text with replacement(i) in place of found[i].
func replaceEach(text string, found []sweepPlaceholder, replacement func(i int) string) string {
	var out strings.Builder
	done := 0
	for i, p := range found {
		out.WriteString(text[done:p.start])
		out.WriteString(replacement(i))
		done = p.end
	}
	out.WriteString(text[done:])
	return out.String()
}

// replacePlaceholders replaces the placeholders in a text that no shell reads.
func replacePlaceholders(text string, values map[string]string) string {
	found := findPlaceholders(text, values)
	return replaceEach(text, found, func(i int) string {
		return values[found[i].name]
	})
}

// replaceInCommand replaces the placeholders in a command that follows an entrypoint. A value reaches the program unchanged,
// also through a line for a shell. An argument that is only a placeholder is left out if its value is empty.
func replaceInCommand(entrypoint, command []string, values map[string]string) (out []string) {
	for at, word := range command {
		replace := replacePlaceholders
		if isShellLineNext(slices.Concat(entrypoint, command[:at])) {
			replace = replaceInScript
		}
		if replaced := replace(word, values); replaced != "" || word == "" {
			out = append(out, replaced)
		}
	}
	return out
}

// shellLineFlag matches the flags of a shell that a command line follows, such as -c and -lc.
var shellLineFlag = regexp.MustCompile(`^-[a-z]*c$`)

// isShellLineNext reports whether a command ends with a shell and its options, of which the last takes a command line.
func isShellLineNext(words []string) bool {
	if len(words) == 0 || !shellLineFlag.MatchString(words[len(words)-1]) {
		return false
	}
	for _, word := range slices.Backward(words) {
		if !strings.HasPrefix(word, "-") && word != "pipefail" {
			return slices.Contains([]string{"sh", "bash", "dash", "zsh"}, path.Base(word))
		}
	}
	return false
}

// SweepVariable returns the environment variable with the value of a sweep's parameter, such as BERTH_SWEEP_MODEL_LR.
func SweepVariable(name string) string {
	return "BERTH_SWEEP_" + strings.ToUpper(strings.NewReplacer(".", "_", "-", "_").Replace(name))
}
