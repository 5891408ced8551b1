package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"berth/api/client"
	"berth/model"
)

// explainOlderDaemon rewrites the error from a daemon that is too old to know a flag or command, so that the error
// gives both the daemon's version and the client's. It returns other errors unchanged.
func explainOlderDaemon(c *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*client.UnknownError](err)
	if !ok {
		return err
	}

	clientVersion := c.Root().Version
	unsupported := func(what string) error {
		return model.Errorf(model.CodeConflict, "berthd %s doesn't support %s", unknown.Version, what).
			Advise("Upgrade berthd to %s to match this client", clientVersion)
	}

	// This client accepted the flags, so they aren't typos.
	if flags := flagsUnknownToDaemon(c, unknown); len(flags) > 0 {
		return unsupported(strings.Join(flags, " and "))
	}
	if unknown.Version == clientVersion {
		return err // the daemon isn't older, so there is nothing to explain
	}
	if len(unknown.Fields) == 0 { // the daemon doesn't know the route itself
		return unsupported("this command")
	}

	// An unknown value, or an unknown field in a file, could be a typo. So keep the daemon's error, which err wraps,
	// and only add a hint to it.
	const format = " (berthd is version %s and this client is %s; you may need to upgrade berthd)"
	unknown.Err.Message += fmt.Sprintf(format, unknown.Version, clientVersion)
	return err
}

// flagsUnknownToDaemon returns the flags on the command line that set request fields that the daemon doesn't know.
func flagsUnknownToDaemon(c *cobra.Command, unknown *client.UnknownError) (flags []string) {
	for _, field := range unknown.Fields {
		flag := flagOfField(c, field)
		onlyValueIsUnknown := slices.Contains(unknown.Values, field)
		if flag != "" && !onlyValueIsUnknown {
			flags = append(flags, flag)
		}
	}
	return flags
}

// flagOfField guesses which flag on the command line set a request field, such as --idle-timeout for
// spec.idle_timeout_seconds. It returns "" if no flag has a similar name.
func flagOfField(c *cobra.Command, path string) string {
	// Convert the last element of the path to the style of a flag name: spec.env_files[0] becomes env-files.
	field := path[strings.LastIndex(path, ".")+1:]
	field, _, _ = strings.Cut(field, "[")
	field = strings.ReplaceAll(field, "_", "-")

	// An exact match wins. Failing that, the longest similar name does.
	var exact, longestSimilar string
	c.Flags().Visit(func(f *pflag.Flag) {
		flag := "--" + f.Name
		similar := strings.HasPrefix(field, f.Name) || strings.HasSuffix(f.Name, field)
		if f.Name == field {
			exact = flag
		} else if similar && len(flag) > len(longestSimilar) {
			longestSimilar = flag
		}
	})
	if exact != "" {
		return exact
	}
	return longestSimilar
}
