package cli

import (
	"regexp"
	"strings"

	"berth/internal/platform"
)

// plainArgument matches the arguments that need no quotes in a shell.
var plainArgument = regexp.MustCompile(`^[\w./:=,+@%-]+$`)

// ShellQuote quotes an argument for a Unix shell. Unlike model.ShellWord, it leaves options and paths unquoted.
func ShellQuote(argument string) string {
	if plainArgument.MatchString(argument) {
		return argument
	}
	return "'" + strings.ReplaceAll(argument, "'", `'\''`) + "'"
}

var (
	// plainOnWindows matches the arguments that need no quotes in any Windows shell.
	plainOnWindows = regexp.MustCompile(`^[\w./:=+-]+$`)

	// powerShellQuote matches the characters that end a single-quoted string in PowerShell.
	powerShellQuote = regexp.MustCompile(`['‘’‚‛]`)
)

// LocalQuote quotes an argument in a command that the user may paste on this machine. On Windows, it prefers double
// quotes, which PowerShell, cmd.exe and Git Bash all understand. If the argument has characters that are special inside
// double quotes, it uses PowerShell's single quotes instead.
func LocalQuote(argument string) string {
	switch {
	case !platform.IsWindows:
		return ShellQuote(argument)
	case plainOnWindows.MatchString(argument):
		return argument
	case !strings.ContainsAny(argument, "$`\"“”„"):
		return `"` + argument + `"`
	}

	// PowerShell escapes a single quote by doubling it.
	return "'" + powerShellQuote.ReplaceAllString(argument, "$0$0") + "'"
}

// unsetCommand returns the command that removes a variable from the environment of the user's shell.
func unsetCommand(variable string) string {
	if platform.IsWindows {
		return "Remove-Item Env:" + variable
	}
	return "unset " + variable
}
