package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/cmd/berth/quantity"
)

// emptyHint is the advice for an empty argument or flag value. An empty value usually comes from an unset shell
// variable, so berth rejects it rather than falling back on a default, such as the current login.
const emptyHint = "If you used a shell variable, check that it's set"

const allowEmptyAnnotation = "allow-empty"

// AllowEmpty marks flags for which the empty string is a valid value. All other flags reject it.
func AllowEmpty(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		Must(flags.SetAnnotation(name, allowEmptyAnnotation, []string{"true"}))
	}
}

const repeatableAnnotation = "repeatable"

// AllowRepeats marks flags that collect their values although their type isn't a list.
func AllowRepeats(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		Must(flags.SetAnnotation(name, repeatableAnnotation, []string{"true"}))
	}
}

// amountTypes are the types of flags that take a number, a size or a length of time.
var amountTypes = []string{"int", "size", "cores", "percent", "duration", "duration|none", "number|none", "usd|none"}

// IsRepeatable reports whether a flag can be given again. Either it collects its values, or nobody could mean both of
// them, and the last one wins as in Docker. Wrapper scripts rely on that to let their callers override a default.
func IsRepeatable(f *pflag.Flag) bool {
	_, isSlice := f.Value.(pflag.SliceValue)
	isList := isSlice || slices.Contains([]string{"strings", "selector"}, f.Value.Type())
	if isList || f.Annotations[repeatableAnnotation] != nil {
		return true
	}

	isBoolean := f.NoOptDefVal != ""
	isAmount := slices.Contains(amountTypes, f.Value.Type())
	return isBoolean || isAmount || slices.Contains([]string{"image", "template", "output"}, f.Name)
}

// checkEmptyArguments rejects empty arguments, except within a command that will run in a container.
func checkEmptyArguments(c *cobra.Command, args []string) error {
	// With a usage line such as "run [NAME] -- COMMAND", check only the name. It was omitted if "--" comes first.
	if strings.Contains(c.Use, "COMMAND") {
		nameOmitted := strings.Contains(c.Use, "[NAME]") && c.ArgsLenAtDash() == 0
		if nameOmitted || len(args) == 0 {
			return nil
		}
		args = args[:1] // the rest is the container's command
	}

	if slices.Contains(args, "") {
		return Usagef("%s got an empty argument", c.CommandPath()).Advise(emptyHint)
	}
	return nil
}

// checkFlagValues checks each flag on the command line with checkFlagValue, and rejects a second value for a flag
// that can't be repeated. It parses the command line again, because pflag doesn't keep the text that the user typed.
func (a *App) checkFlagValues(c *cobra.Command) error {
	_, args, _ := c.Root().Find(a.args) // can't fail, because cobra has already found the command

	values := map[string]string{}
	return c.Flags().ParseAll(args, func(f *pflag.Flag, value string) error {
		if err := checkFlagValue(f, value); err != nil {
			return err
		}
		if original := f.Annotations[aliasAnnotation]; original != nil {
			f = c.Flags().Lookup(original[0])
		}

		earlier, repeated := values[f.Name]
		values[f.Name] = value
		if repeated && earlier != value && !IsRepeatable(f) {
			return withUsage(c, Usagef("--%s specified twice, but it takes one value", f.Name))
		}
		return nil
	})
}

// checkFlagValue rejects what pflag accepts: an empty value or list item, and a duration with a plus sign.
func checkFlagValue(f *pflag.Flag, value string) error {
	if value == "" && f.Annotations[allowEmptyAnnotation] == nil {
		return Usagef("--%s can't be empty", f.Name).Advise(emptyHint)
	}
	if f.Value.Type() == "stringSlice" && slices.Contains(strings.Split(value, ","), "") {
		return Usagef("--%s has an empty item", f.Name).Advise(emptyHint)
	}

	kind, _ := pflag.UnquoteUsage(f)
	if kind == "duration" || f.Name == "since" {
		if err := quantity.RejectPlus(value); err != nil {
			return Usagef("--%s: %v", f.Name, err)
		}
	}
	return nil
}
