package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/model"
)

// nouns maps the resource types that kubectl users type before a name, as in "berth rm volume NAME", to the command
// group that manages them. An empty path means the top level, where the commands for instances and jobs are.
var nouns = map[string]string{
	"instance":    "",
	"job":         "",
	"array":       "",
	"pod":         "",
	"container":   "",
	"deployment":  "",
	"volume":      "volume",
	"pvc":         "volume",
	"backup":      "volume backups",
	"secret":      "secret",
	"image":       "image",
	"template":    "template",
	"share":       "share",
	"project":     "project",
	"workspace":   "workspace",
	"namespace":   "workspace",
	"member":      "member",
	"key":         "key",
	"ssh-key":     "ssh-key",
	"context":     "context",
	"node":        "admin node",
	"device":      "admin device",
	"gpu":         "admin device",
	"user":        "admin user",
	"reservation": "admin reservation",
	"token":       "admin cluster token",
}

// groupOfNoun returns the command group for a singular or plural noun, or nil if word isn't a known noun.
func groupOfNoun(root *cobra.Command, word string) *cobra.Command {
	path, isNoun := nouns[strings.TrimSuffix(word, "s")]
	if !isNoun {
		return nil
	}
	group, _ := FindCommand(root, strings.Fields(path))
	return group
}

// checkNoun rejects a resource type in front of a list of names, unless an object really has that name. Otherwise
// "berth rm volume NAME" would delete the instance NAME. It also rejects "berth get pods".
func (a *App) checkNoun(c *cobra.Command, args []string) error {
	if len(args) == 0 || groupOfNoun(c.Root(), args[0]) == nil {
		return nil
	}

	usage := argumentsOf(c)
	isBeforeNames := len(args) > 1 && len(usage) == 1 && strings.Contains(usage[0], "...")
	isListing := c.Name() == "get" && c.Parent() == c.Root() && strings.HasSuffix(args[0], "s")
	if !isBeforeNames && !isListing {
		return nil
	}
	if exists, err := a.isName(c, args[0]); exists || err != nil {
		return err
	}
	return nounError(c, args)
}

// isName reports whether word is the name of an object that c can act on.
func (a *App) isName(c *cobra.Command, word string) (exists bool, err error) {
	if c.Parent() != c.Root() {
		names, _ := c.ValidArgsFunction(c, nil, word)
		return slices.Contains(names, word), nil
	}

	err = a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
		_, err := cl.Instances.Get(c.Context(), word)
		if model.CodeOf(err) == model.CodeNotFound && acceptsVolumes(c) {
			_, err = cl.Volumes.Get(c.Context(), word)
		}
		return err
	})(c, nil)

	if model.CodeOf(err) == model.CodeNotFound {
		return false, nil
	}
	return err == nil, err
}

// acceptsVolumes reports whether a top-level command takes the names of volumes as well as instances.
func acceptsVolumes(c *cobra.Command) bool { return c.Name() == "keep" || c.Name() == "transfer" }

// nounError returns the error for arguments that start with a noun, with the command that the user probably meant.
func nounError(c *cobra.Command, args []string) error {
	err := Usagef("expected a name, but %q is a resource type", args[0])
	group := groupOfNoun(c.Root(), args[0])
	meant, rest := FindCommand(group, []string{c.Name()})
	switch list := listCommandOf(group); {
	case len(args) == 1 && list != "":
		return err.Advise("To list them: `%s`", list)
	case meant == c, group.Name() == "volume" && acceptsVolumes(c):
		return err.Advise("Run the command again without %q", args[0])
	case c.Parent() != c.Root(): // "berth member rm user NAME" doesn't mean "berth admin user rm"
		return withUsage(c, err)
	case len(rest) > 0: // the group has no such verb
		return withUsage(group, err)
	}

	words := []string{meant.CommandPath()}
	for _, name := range args[1:] {
		words = append(words, LocalQuote(name))
	}
	return err.Advise("Use `%s`", strings.Join(words, " "))
}

// listCommandOf returns the command line that lists a group's objects, or "" if there is none.
func listCommandOf(group *cobra.Command) string {
	switch list, rest := FindCommand(group, []string{"ls"}); {
	case !group.HasParent():
		return "berth ps -a"
	case group.Name() == "job":
		return jobsHint
	case len(rest) == 0:
		return list.CommandPath()
	}
	return ""
}
