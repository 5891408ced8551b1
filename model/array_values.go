package model

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// The command and the environment of an array have placeholders such as {lr}, which each task replaces by its values.

var bracedName = regexp.MustCompile(`\$?\{+[a-zA-Z][a-zA-Z0-9_.-]*\}+`)

// replacePlaceholders replaces {name} by the value with this name. Other braces stay, and so do ${name} of shells and
// {{name}} of template languages. escape gets the text before a placeholder, and may change the value; nil: no change.
func replacePlaceholders(text string, values map[string]string, escape func(before, value string) string) string {
	var out strings.Builder
	done := 0
	for _, at := range bracedName.FindAllStringIndex(text, -1) {
		name, closing, _ := strings.Cut(text[at[0]+1:at[1]], "}")
		value, isKnown := values[name]
		if !isKnown {
			continue
		}
		if escape != nil {
			value = escape(text[:at[0]], value)
		}
		out.WriteString(text[done:at[0]] + value + closing)
		done = at[1]
	}
	return out.String() + text[done:]
}

// replaceInCommand replaces the placeholders in a command that follows an entrypoint. A value reaches the program unchanged,
// also through a line for a shell. An argument that is only a placeholder is left out if its value is empty.
func replaceInCommand(entrypoint, command []string, values map[string]string) (out []string) {
	for at, word := range command {
		var escape func(before, value string) string
		if isShellLineNext(slices.Concat(entrypoint, command[:at])) {
			escape = escapeForShell
		}
		if replaced := replacePlaceholders(word, values, escape); replaced != "" || word == "" {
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

var doubleQuoteEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "`", "\\`")

// escapeForShell returns a value so that a shell reads it literally after the beginning of a command line.
func escapeForShell(before, value string) string {
	switch quote := openQuote(before); {
	case quote == '\'':
		return strings.ReplaceAll(value, `'`, `'\''`)
	case quote == '"':
		return doubleQuoteEscapes.Replace(value)
	case literalWord.MatchString(value):
		return value
	}
	return ShellWord(value)
}

// literalWord matches a word without special characters of shells.
var literalWord = regexp.MustCompile(`^[\pL\pN_.:/@%+=,-]*$`)

// openQuote returns the quotation mark that is open at the end of a text for a shell; 0: none.
func openQuote(text string) (quote byte) {
	for at := 0; at < len(text); at++ {
		switch c := text[at]; {
		case c == '\\' && quote != '\'':
			at++
		case quote == 0 && c == '#' && (at == 0 || strings.ContainsRune(" \t\n", rune(text[at-1]))):
			comment, _, _ := strings.Cut(text[at:], "\n")
			at += len(comment)
		case quote == 0 && (c == '\'' || c == '"'):
			quote = c
		case c == quote:
			quote = 0
		}
	}
	return quote
}

// SweepVariable returns the environment variable with the value of a sweep's parameter, such as BERTH_SWEEP_MODEL_LR.
func SweepVariable(name string) string {
	return "BERTH_SWEEP_" + strings.ToUpper(strings.NewReplacer(".", "_", "-", "_").Replace(name))
}
