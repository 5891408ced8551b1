package workload

import (
	"regexp"
	"strings"
)

// This file knows just enough shell syntax to tell commands from comments and quoted text.

var (
	// shellText matches an escaped character, a quoted string, or a comment with the character before it.
	shellText = regexp.MustCompile(`(?s)\\.|'[^']*'|"(?:\\.|[^"\\])*"|\x60[^\x60]*\x60|(?:^|[\s;])#[^\n]*`)
	// shellFunction matches a function definition in a masked script.
	shellFunction = regexp.MustCompile(`(\(_*\)|\bfunction\s+\S+)\s*\{_*\}`)
	// shellArgument matches a reference to a script's arguments.
	shellArgument = regexp.MustCompile(`\$\{?[@*1-9]`)
)

// maskShellText returns a script of the same length, with spaces for comments and underscores for quoted text.
func maskShellText(script string) string {
	return shellText.ReplaceAllStringFunc(script, func(text string) string {
		switch {
		case text == "\\\n":
			return "  "
		case strings.ContainsAny(text[:1], "\\'\"`"):
			return strings.Repeat("_", len(text))
		}
		before, _, _ := strings.Cut(text, "#")
		return before + strings.Repeat(" ", len(text)-len(before))
	})
}

// maskShell is like maskShellText, but also masks what's inside parentheses and braces.
func maskShell(script string) string {
	code := []byte(maskShellText(script))
	depth := 0
	for i, c := range code {
		if c == ')' || c == '}' {
			depth = max(0, depth-1)
		}
		if depth > 0 {
			code[i] = '_'
		}
		if c == '(' || c == '{' {
			depth++
		}
	}
	return string(code)
}

// usesArguments reports whether a script expands its own arguments, as with "$@" or $1.
func usesArguments(script string) bool {
	for _, at := range shellFunction.FindAllStringIndex(maskShell(script), -1) {
		script = script[:at[0]] + strings.Repeat("_", at[1]-at[0]) + script[at[1]:]
	}
	return shellArgument.MatchString(shellText.ReplaceAllStringFunc(script, func(text string) string {
		if text[0] == '"' {
			return strings.ReplaceAll(text, `\$`, "")
		}
		return " "
	}))
}
