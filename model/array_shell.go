package model

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// An array job's command can contain placeholders such as {lr}, which each task replaces with its own values. When the
// command is a shell script, this file escapes each value so that the shell reads back exactly that value. The escaping
// depends on where the placeholder is, which array_shell_parse.go works out. Values never contain control characters.

// quoting identifies the shell's quoting rules at one position in a script.
type quoting int

const (
	unknownQuoting quoting = iota // not determined yet
	unquoted                      // an ordinary argument, which the shell drops if it's empty
	operand                       // unquoted, but even an empty or plain value needs quotes, as in [[ ]] or a pattern
	singleQuoted
	doubleQuoted
	dollarQuoted  // $'...'
	quotedDefault // the word in "${name:-word}", also in a heredoc
	arithmetic    // $(( ... ))
	heredoc       // <<EOF
	quotedHeredoc // <<'EOF'
)

// shellContext describes the position of a placeholder in a script.
type shellContext struct {
	quoting quoting
	// backquotes is the number of enclosing `...` substitutions. Each removes one level of backslashes.
	backquotes int
	// afterBackslash is set if a backslash in the script would escape the value's first character.
	afterBackslash bool
	// delimiter ends the enclosing heredoc. It's empty outside of heredocs.
	delimiter string
	// stripsTabs is set if the enclosing heredoc starts with <<-.
	stripsTabs bool
}

var (
	singleQuoteEscapes = strings.NewReplacer(`'`, `'\''`)
	doubleQuoteEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "`", "\\`")
	dollarQuoteEscapes = strings.NewReplacer(`\`, `\\`, `'`, `\047`)
	heredocEscapes     = strings.NewReplacer(`\`, `\\`, `$`, `\$`, "`", "\\`")
	backquoteEscapes   = strings.NewReplacer(`\`, `\\`, "`", "\\`")

	// literalWord matches a word that needs no quotes. It excludes commas, which would split a brace expansion.
	literalWord = regexp.MustCompile(`^[\pL\pN_.:/@%+=-]*$`)
)

// replaceInScript replaces the placeholders in a shell script.
func replaceInScript(script string, values map[string]string) string {
	found := findPlaceholders(script, values)
	contexts := findShellContexts(script, found)
	return replaceEach(script, found, func(i int) string {
		return contexts[i].escape(values[found[i].name])
	})
}

// escape returns the text that a shell reads as value in this context.
func (c shellContext) escape(value string) string {
	var text string
	switch {
	case !c.afterBackslash || c.quoting == singleQuoted || c.quoting == quotedHeredoc:
		// There's no backslash before the value, or backslashes have no special meaning here.
		text = c.quoting.escape(value)
	case c.quoting == unquoted || c.quoting == operand:
		// The script's backslash already quotes the first character.
		_, size := utf8.DecodeRuneInString(value)
		text = value[:size] + c.quoting.escape(value[size:])
	default:
		// The script's backslash is meant literally. Double it, so that it doesn't escape the value's first character.
		text = `\` + c.quoting.escape(value)
	}

	for range c.backquotes {
		text = backquoteEscapes.Replace(text)
	}
	return text
}

// escape escapes value under the rules of q alone. shellContext.escape also handles backslashes and backquotes.
func (q quoting) escape(value string) string {
	switch q {
	case singleQuoted:
		return singleQuoteEscapes.Replace(value)
	case doubleQuoted:
		return doubleQuoteEscapes.Replace(value)
	case dollarQuoted:
		return dollarQuoteEscapes.Replace(value)
	case heredoc:
		return heredocEscapes.Replace(value)
	case quotedHeredoc:
		return value
	case quotedDefault:
		return `"` + doubleQuoteEscapes.Replace(value) + `"`
	case arithmetic:
		// The dash shell rejects quotes in arithmetic, so quote only values that could end the expression or run a
		// command.
		if strings.ContainsAny(value, "()[];$`\\'\"") {
			return quotedDefault.escape(value)
		}
		return value
	}

	if q == unquoted && literalWord.MatchString(value) {
		return value
	}
	return "'" + singleQuoteEscapes.Replace(value) + "'"
}

// validateHeredocs rejects a sweep value that would turn a line of a heredoc into its delimiter, which no escaping can
// prevent in a quoted heredoc. It only checks lines with a single placeholder. The keys of sample are the placeholder
// names to look for, and its values are ignored.
func validateHeredocs(script string, sweep []SweepParameter, sample map[string]string) error {
	type nameValue struct{ name, value string }
	inSweep := map[nameValue]bool{}
	for _, parameter := range sweep {
		for _, value := range parameter.Values {
			inSweep[nameValue{parameter.Name, value}] = true
		}
	}

	found := findPlaceholders(script, sample)
	for i, context := range findShellContexts(script, found) {
		if context.delimiter == "" {
			continue // The placeholder isn't in a heredoc.
		}

		// Find the text before and after the placeholder on its line.
		p := found[i]
		lineStart := strings.LastIndexByte(script[:p.start], '\n') + 1
		before := script[lineStart:p.start]
		if context.stripsTabs {
			before = strings.TrimLeft(before, "\t")
		}
		after, _, _ := strings.Cut(script[p.end:], "\n")

		// Work out which value would complete the delimiter, and see if the sweep includes it.
		value, hasPrefix := strings.CutPrefix(context.delimiter, before)
		value, hasSuffix := strings.CutSuffix(value, after)
		if hasPrefix && hasSuffix && inSweep[nameValue{p.name, value}] {
			return InvalidField("job_array.sweep."+p.name, "value %.40q would end the command's heredoc early", value).
				Advise("Use a heredoc delimiter other than %.40q", context.delimiter)
		}
	}
	return nil
}
