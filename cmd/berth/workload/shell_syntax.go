package workload

import (
	"regexp"
	"strings"
)

// This file knows just enough shell syntax to tell commands from comments and quoted text. To mask part of a script is
// to overwrite it with filler of the same length, so that a search skips that part but still finds valid offsets.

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
		case text == "\\\n": // a line continuation
			return "  "
		case strings.ContainsAny(text[:1], "\\'\"`"): // an escaped character or a quoted string
			return strings.Repeat("_", len(text))
		}

		// This is a comment. Keep the separator that was matched before the #.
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
	// Blank out function definitions, since $1 in a function is the function's own argument.
	for _, span := range shellFunction.FindAllStringIndex(maskShell(script), -1) {
		start, end := span[0], span[1]
		script = script[:start] + strings.Repeat("_", end-start) + script[end:]
	}

	// Drop comments, escapes and quoted text, but keep double-quoted strings, where variables are expanded.
	expandable := shellText.ReplaceAllStringFunc(script, func(text string) string {
		if text[0] == '"' {
			return strings.ReplaceAll(text, `\$`, "")
		}
		return " "
	})
	return shellArgument.MatchString(expandable)
}
