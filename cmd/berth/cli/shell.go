package cli

import (
	"regexp"
	"strings"

	"berth/internal/platform"
)

// plainArgument matches the arguments that need no quotes in a shell.
var plainArgument = regexp.MustCompile(`^[\w./:=,+@%-]+$`)

// ShellQuote quotes an argument for a shell of Unix. Unlike model.ShellWord, ShellQuote leaves options and paths as they are.
func ShellQuote(argument string) string {
	if plainArgument.MatchString(argument) {
		return argument
	}
	return "'" + strings.ReplaceAll(argument, "'", `'\''`) + "'"
}

var (
	plainOnWindows = regexp.MustCompile(`^[\w./:=+-]+$`)
	// powerShellQuote matches the characters that end a text in single quotes.
	powerShellQuote = regexp.MustCompile(`['‘’‚‛]`)
)

// LocalQuote quotes an argument of a command that the user may paste on this machine. On Windows, PowerShell, cmd.exe and
// Git Bash all understand double quotes. An argument that they would expand gets the single quotes of PowerShell.
func LocalQuote(argument string) string {
	switch {
	case !platform.IsWindows:
		return ShellQuote(argument)
	case plainOnWindows.MatchString(argument):
		return argument
	case !strings.ContainsAny(argument, "$`\"“”„"):
		return `"` + argument + `"`
	}
	return "'" + powerShellQuote.ReplaceAllString(argument, "$0$0") + "'"
}

// unsetCommand returns the command that removes a variable from the environment of the user's shell.
func unsetCommand(variable string) string {
	if platform.IsWindows {
		return "Remove-Item Env:" + variable
	}
	return "unset " + variable
}
