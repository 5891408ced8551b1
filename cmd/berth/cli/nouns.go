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

// checkNoun rejects a resource type in front of a list of names, unless an object really has that type as its name.
// Without this check, "berth rm volume NAME" would delete the instance called NAME. It also rejects "berth get pods".
func (a *App) checkNoun(c *cobra.Command, args []string) error {
	if len(args) == 0 || groupOfNoun(c.Root(), args[0]) == nil {
		return nil
	}

	usage := argumentsOf(c)
	takesNameList := len(usage) == 1 && strings.Contains(usage[0], "...") // as in "berth rm NAME..."
	precedesNames := len(args) > 1 && takesNameList
	meansList := c.Name() == "get" && c.Parent() == c.Root() && strings.HasSuffix(args[0], "s") // "berth get pods"
	if !precedesNames && !meansList {
		return nil
	}

	exists, err := a.isName(c, args[0])
	if err != nil {
		return err
	}
	if exists {
		return nil
	}
	return nounError(c, args)
}

// isName reports whether word is the name of an object that c can act on.
func (a *App) isName(c *cobra.Command, word string) (bool, error) {
	// For a command in a group, shell completion already knows the valid names.
	if c.Parent() != c.Root() {
		names, _ := c.ValidArgsFunction(c, nil, word)
		return slices.Contains(names, word), nil
	}

	// Top-level commands act on instances, and a few act on volumes too, so ask the daemon.
	lookUp := a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
		_, err := cl.Instances.Get(c.Context(), word)
		if model.CodeOf(err) == model.CodeNotFound && acceptsVolumes(c) {
			_, err = cl.Volumes.Get(c.Context(), word)
		}
		return err
	})

	err := lookUp(c, nil)
	if model.CodeOf(err) == model.CodeNotFound {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, nil
}

// acceptsVolumes reports whether a top-level command takes the names of volumes as well as instances.
func acceptsVolumes(c *cobra.Command) bool { return c.Name() == "keep" || c.Name() == "transfer" }

// nounError returns the error for arguments that start with a noun. The error suggests the command that the user
// probably meant.
func nounError(c *cobra.Command, args []string) error {
	err := Usagef("expected a name, but %q is a resource type", args[0])
	group := groupOfNoun(c.Root(), args[0])
	if list := listCommandOf(group); list != "" && len(args) == 1 {
		return err.Advise("To list them: `%s`", list)
	}

	// Look for the same verb in the noun's group.
	meant, rest := FindCommand(group, []string{c.Name()})
	nounIsRedundant := meant == c || (group.Name() == "volume" && acceptsVolumes(c))
	switch {
	case nounIsRedundant:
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
	if !group.HasParent() {
		return "berth ps -a"
	}
	if group.Name() == "job" {
		return jobsHint
	}

	list, rest := FindCommand(group, []string{"ls"})
	if len(rest) > 0 {
		return ""
	}
	return list.CommandPath()
}
