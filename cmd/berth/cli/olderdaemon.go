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

// explainOlderDaemon handles the error from a daemon that is too old to know a flag or command, by reporting both the
// daemon's version and the client's. It returns other errors unchanged.
func explainOlderDaemon(c *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*client.UnknownError](err)
	if !ok {
		return err
	}

	own := c.Root().Version
	var flags []string
	for _, field := range unknown.Fields {
		if flag := flagOfField(c, field); flag != "" && !slices.Contains(unknown.Values, field) {
			flags = append(flags, flag)
		}
	}

	what := strings.Join(flags, " and ")
	switch {
	case what != "": // this client has the flags, so they are no typing errors
	case unknown.Version == own:
		return err
	case len(unknown.Fields) == 0:
		what = "this command"
	default: // a wrong value and a field of a file may be typing errors
		unknown.Err.Message += fmt.Sprintf(" (berthd is version %s and this client is %s; you may need to upgrade berthd)", unknown.Version, own)
		return err
	}

	return model.Errorf(model.CodeConflict, "berthd %s doesn't support %s", unknown.Version, what).
		Advise("Upgrade berthd to %s to match this client", own)
}

// flagOfField guesses which flag on the command line set a request field, such as --idle-timeout for
// spec.idle_timeout_seconds. It returns "" if no flag has a similar name.
func flagOfField(c *cobra.Command, path string) (best string) {
	field, _, _ := strings.Cut(path[strings.LastIndex(path, ".")+1:], "[")
	field = strings.ReplaceAll(field, "_", "-")
	c.Flags().Visit(func(f *pflag.Flag) {
		isSimilar := strings.HasPrefix(field, f.Name) || strings.HasSuffix(f.Name, field)
		flag := "--" + f.Name
		hasExactMatch := best == "--"+field
		isBetter := f.Name == field || len(flag) > len(best)
		if isSimilar && isBetter && !hasExactMatch {
			best = flag
		}
	})
	return best
}
