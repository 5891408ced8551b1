package setup

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// This file reads a setup's shell commands, to find out what they may do that can't be observed while they run.

// knownCommand matches the commands that only install packages, or that only use the files named in their arguments.
// None of them searches the project or runs its code, except that an installer builds the packages in it. It's matched
// against a command's words, joined with spaces. Leaving a command out only causes needless rebuilds.
var knownCommand = regexp.MustCompile(`^(` + strings.Join([]string{
	`pip[\d.]*|virtualenv|python[\d.]* -m (pip|venv|virtualenv|ensurepip)`,
	`uv (-\S+ )*(sync|pip|venv|lock|add|export|python|cache|tool install)`,
	`(poetry|pdm|pipenv|pixi) (install|sync|lock|config|env|export|shell-hook)`,
	`(conda|mamba|micromamba) (install|create|update|env|activate|config|clean|shell\S*)`,
	`apt|apt-get|apk|dnf|yum|curl|wget|git (clone|config)`,
	`(source|\.) (\S*/)?(activate|conda\.sh)`,
	`:|\[|test|true|false|cd|pwd|set|unset|exit|read|echo|printf|date|sleep|id|nproc|uname|which|berth_checkpoint`,
	`cat|tee|cp|mv|rm|ln|mkdir|touch|chmod|chown|tar|unzip`,
}, "|") + `)( |$)`)

// wrappers are commands that run their arguments.
var wrappers = []string{"command", "env", "sudo"}

// expansion stands in a word's text for whatever a variable or a quoted * may be. Unlike a bare *, it doesn't make the
// shell search for files.
const expansion = "\x00"

var (
	// pathInText matches whatever could be a path or a wildcard pattern, also inside a program such as python -c takes.
	pathInText = regexp.MustCompile(`[^\s"'(),;:=<>|&]+`)

	brackets = regexp.MustCompile(`\[[^\]/]+\]`)
	braces   = regexp.MustCompile(`\{[^}]*\}`)
)

// commands is what a script's text says about it.
type commands struct {
	// allKnown is set if knownCommand matches every command.
	allKnown bool

	// mentioned has a pattern for everything that may be the name of a file. Testing whether it exists leaves no trace.
	mentioned []string
}

func parseCommands(script string) commands {
	file, err := syntax.NewParser().Parse(strings.NewReader(script), "")
	if err != nil {
		return commands{mentioned: []string{everyName}}
	}

	found := commands{allKnown: true}
	for node := range syntax.Preorder(file) {
		switch node := node.(type) {
		case *syntax.CallExpr:
			text := script[node.Pos().Offset():min(node.End().Offset(), uint(len(script)))]
			found.allKnown = found.allKnown && isKnownCall(node, text)
		case *syntax.Word:
			for _, name := range pathInText.FindAllString(wordText(node), -1) {
				if pattern, ok := mentionPattern(name); ok {
					found.mentioned = append(found.mentioned, pattern)
				}
			}
		}
	}
	return found
}

// activation matches a command that only activates an environment, or that checks whether a program is installed.
var activation = regexp.MustCompile(`^(eval "\$\((pixi|conda|mamba|micromamba) shell[^()]*\)"$|command -v )`)

// isKnownCall reports whether a command is a known one. text is its source code.
func isKnownCall(call *syntax.CallExpr, text string) bool {
	if activation.MatchString(text) {
		return true
	}

	var args []string
	for _, word := range call.Args {
		arg := wordText(word)
		beforeCommand := slices.Contains(wrappers, arg) || strings.HasPrefix(arg, "-") || strings.Contains(arg, "=")
		if len(args) > 0 || !beforeCommand {
			args = append(args, arg)
		}
	}
	if len(args) == 0 {
		return true // it only sets variables
	}

	// A path only leads to a known program if it's in the image or in an environment, as .venv/bin/pip is.
	if dir, program := path.Split(args[0]); strings.HasSuffix(dir, "/bin/") && dir != "./bin/" {
		args[0] = program
	}
	return knownCommand.MatchString(strings.Join(args, " "))
}

// wordText returns a word without its quotes, and with * and ? as its only wildcards.
func wordText(word *syntax.Word) string {
	var text strings.Builder
	for _, part := range word.Parts {
		if literal, ok := part.(*syntax.Lit); ok {
			text.WriteString(braces.ReplaceAllString(brackets.ReplaceAllString(literal.Value, "?"), "*"))
		} else {
			text.WriteString(quotedText(part))
		}
	}
	return text.String()
}

// quotedText is wordText for a part of a word in which the shell sees no wildcards.
func quotedText(part syntax.WordPart) string {
	switch part := part.(type) {
	case *syntax.Lit:
		return strings.ReplaceAll(part.Value, "*", expansion)
	case *syntax.SglQuoted:
		return strings.ReplaceAll(part.Value, "*", expansion)
	case *syntax.DblQuoted:
		var text strings.Builder
		for _, inner := range part.Parts {
			text.WriteString(quotedText(inner))
		}
		return text.String()
	}
	return expansion
}

// mentionPattern returns the pattern for the files that a name in a script may refer to. The script may have changed
// its working directory, so the pattern matches in every directory.
func mentionPattern(name string) (pattern string, ok bool) {
	name = path.Clean(name)
	if strings.HasPrefix(name, "-") || strings.Trim(name, expansion+"./") == "" {
		return "", false
	}

	// In a name such as lists/*, the directory is all there is to go by.
	pattern = path.Base(name)
	if strings.Trim(pattern, expansion+"*") == "" {
		pattern = path.Join(path.Base(path.Dir(name)), pattern)
	}
	return "**/" + strings.ReplaceAll(strings.TrimLeft(pattern, "/"), expansion, "*"), true
}
