package cli

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/internal/message"
)

// flagError turns pflag's error for an unknown flag or an invalid value into a usage error. If the flag or value looks
// like it comes from another tool, such as Docker or Slurm, the error includes a hint about what to use instead.
func flagError(c *cobra.Command, err error) error {
	text := message.Plain(err.Error())
	hint := ""
	var unknown *pflag.NotExistError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.As(err, &unknown):
		name := unknown.GetSpecifiedName()
		hyphens := "--"
		if unknown.GetSpecifiedShortnames() != "" {
			hyphens = "-"
		}
		commandAndFlag := strings.TrimPrefix(c.CommandPath(), "berth ") + " --" + name

		// Use the most specific hint available.
		hint = cmp.Or(CommandHints[commandAndFlag], unknownFlagHint(c, hyphens, name), commonFlagHint(c, name))

	case errors.As(err, &invalid):
		flag := invalid.GetFlag()
		value := invalid.GetValue()
		cause := errors.Unwrap(invalid)

		text = message.Of(cause).Prefix("--%s: ", flag.Name)
		expected := expectedByFlagType[flag.Value.Type()]
		if expected != "" && isParseError(cause) {
			text = message.New("--%s: invalid value %q (expected %s)", flag.Name, value, expected)
		}
		hint = cmp.Or(dockerValueHint(flag.Name, value), slurmValueHint(c, flag.Name, value))
	}

	if hint == "" && text.Advice == "" {
		return withUsage(c, &UsageError{text})
	}
	return withHint(&UsageError{text}, hint)
}

// withUsage adds advice that points to the command's help.
func withUsage(c *cobra.Command, err *UsageError) *UsageError {
	return err.Advise("Run `%s --help` for usage", c.CommandPath())
}

// withHint capitalizes a hint, if there is one, and adds it as advice.
func withHint(err *UsageError, hint string) *UsageError {
	if hint == "" {
		return err
	}
	return err.Advise("%s%s", strings.ToUpper(hint[:1]), hint[1:])
}

// isParseError reports whether err comes from the number or duration parsers of pflag or the standard library. Their
// messages leave out the value or mention Go functions, so users shouldn't see them.
func isParseError(err error) bool {
	if _, isNumber := errors.AsType[*strconv.NumError](err); isNumber {
		return true
	}

	prefixes := []string{
		"time: ", "must be a duration like", "must be an integer", "must be a number", "must be true or false",
	}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(err.Error(), prefix) })
}

// expectedByFlagType describes the values that a flag accepts, keyed by pflag's name for its type.
var expectedByFlagType = map[string]string{
	"int":      "an integer",
	"duration": "a duration like 90s, 30m or 2h",
	"bool":     "true or false",
	"float64":  "a number",
}
