package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// WithYesFlag adds the --yes flag to c and returns c.
func (a *App) WithYesFlag(c *cobra.Command) *cobra.Command {
	c.Flags().BoolVarP(&a.Yes, "yes", "y", false, "don't ask for confirmation")
	return c
}

// Confirm asks a yes-or-no question, and returns an error unless the user agrees.
func (a *App) Confirm(format string, args ...any) error {
	return a.Console.Confirm("%s", a.Sprintf(format, args...))
}

// ConfirmOnTerminal is like Confirm, but returns nil without asking if --yes was given or there is no terminal.
func (a *App) ConfirmOnTerminal(format string, args ...any) error {
	if a.Yes || !a.IsInteractive() {
		return nil
	}
	return a.Confirm(format, args...)
}

// ConfirmEffects lists a command's effects and asks for confirmation. Without a terminal, it returns an error that
// tells the user to add --yes.
func (a *App) ConfirmEffects(effects []string, format string, args ...any) error {
	if !a.IsInteractive() {
		return Usagef("confirmation required: %s", strings.Join(effects, "; ")).
			Advise("Nothing was changed. To confirm, add --yes")
	}

	for _, line := range effects {
		a.PrintNote("%s", line)
	}
	return a.Confirm(format, args...)
}
