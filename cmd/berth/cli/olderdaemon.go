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

	// unknown.Fields lists the request fields that the daemon rejected, and unknown.Values lists the ones where only
	// the value was unknown. Find the flags that set the others, which the daemon doesn't know at all.
	var flags []string
	for _, field := range unknown.Fields {
		flag := flagOfField(c, field)
		if flag != "" && !slices.Contains(unknown.Values, field) {
			flags = append(flags, flag)
		}
	}

	clientVersion := c.Root().Version
	var unsupported string
	switch {
	case len(flags) > 0:
		// This client accepted the flags, so they aren't typos.
		unsupported = strings.Join(flags, " and ")
	case unknown.Version == clientVersion:
		// The daemon isn't older, so there is nothing to explain.
		return err
	case len(unknown.Fields) == 0:
		unsupported = "this command"
	default:
		// An unknown value, or an unknown field in a file, could be a typo, so keep the daemon's error.
		const format = " (berthd is version %s and this client is %s; you may need to upgrade berthd)"
		unknown.Err.Message += fmt.Sprintf(format, unknown.Version, clientVersion)
		return err
	}

	return model.Errorf(model.CodeConflict, "berthd %s doesn't support %s", unknown.Version, unsupported).
		Advise("Upgrade berthd to %s to match this client", clientVersion)
}

// flagOfField guesses which flag on the command line set a request field, such as --idle-timeout for
// spec.idle_timeout_seconds. It returns "" if no flag has a similar name.
func flagOfField(c *cobra.Command, path string) string {
	// Convert the last element of the path to the style of a flag name: spec.env_files[0] becomes env-files.
	field := path[strings.LastIndex(path, ".")+1:]
	field, _, _ = strings.Cut(field, "[")
	field = strings.ReplaceAll(field, "_", "-")

	// An exact match wins. Failing that, the longest similar name does.
	best := ""
	c.Flags().Visit(func(f *pflag.Flag) {
		if best == "--"+field {
			return
		}

		flag := "--" + f.Name
		similar := strings.HasPrefix(field, f.Name) || strings.HasSuffix(f.Name, field)
		better := f.Name == field || len(flag) > len(best)
		if similar && better {
			best = flag
		}
	})
	return best
}
