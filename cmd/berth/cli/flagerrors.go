package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagError returns the error for an invalid flag of a command.
func flagError(c *cobra.Command, err error) error {
	return Usagef("%s: see %s --help", flagErrorText(c, err), c.CommandPath())
}

// flagErrorText returns the message for an invalid flag, with a hint for flags of other programs and with
// the form of valid values.
func flagErrorText(c *cobra.Command, err error) string {
	var unknown *pflag.NotExistError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.As(err, &unknown):
		name, hyphens := unknown.GetSpecifiedName(), "--"
		if unknown.GetSpecifiedShortnames() != "" {
			hyphens = "-"
		}
		return withHint(err.Error(), ": ", cmp.Or(CommandHints[strings.TrimPrefix(c.CommandPath(), "berth ")+" --"+name], unknownFlagHint(c, hyphens, name)))
	case errors.As(err, &invalid):
		cause, name := errors.Unwrap(invalid), invalid.GetFlag().Name
		text := fmt.Sprintf("--%s: %v", name, cause)
		if wanted := flagValues[invalid.GetFlag().Value.Type()]; wanted != "" && isParseError(cause) {
			text = fmt.Sprintf("--%s %q is invalid: use %s", name, invalid.GetValue(), wanted)
		}
		return withHint(text, "; ", cmp.Or(dockerValueHint(name, invalid.GetValue()), slurmValueHint(c, name, invalid.GetValue())))
	}
	return err.Error()
}

// withHint appends a hint to a message, unless the hint is empty.
func withHint(message, separator, hint string) string {
	if hint == "" {
		return message
	}
	return message + separator + hint
}

// isParseError reports whether an error comes from the standard library, whose messages name
// functions of Go.
func isParseError(err error) bool {
	var number *strconv.NumError
	return errors.As(err, &number) || strings.HasPrefix(err.Error(), "time: ")
}

// flagValues describes the values of flags by the type that pflag gives them.
var flagValues = map[string]string{
	"int": "a whole number", "duration": "a duration such as 90s, 30m or 2h", "bool": "true or false", "float64": "a number",
}
