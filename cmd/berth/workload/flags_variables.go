package workload

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/model"
)

// variableFlags are the values of --var.
type variableFlags []string

func (v *variableFlags) addFlags(c *cobra.Command) {
	c.Flags().StringArrayVar((*[]string)(v), "var", nil,
		"set a template variable: NAME=VALUE, or NAME to read it from the environment or a prompt (repeatable)")
}

// mergeInto adds the variables to a request. A variable without "=" gets its value from the environment, or else from
// a prompt.
func (v *variableFlags) mergeInto(a *cli.App, r *model.CreateInstanceRequest) (err error) {
	for _, text := range *v {
		name, value, hasValue := strings.Cut(text, "=")
		if name == "" {
			return cli.Usagef("invalid --var %q: expected NAME=VALUE or NAME", text)
		}

		if !hasValue {
			value, hasValue = a.Env.Lookup(name)
		}
		if !hasValue {
			if !a.IsInteractive() {
				return cli.Usagef("--var %s has no value", name).
					Advise("Use --var %s=VALUE or, for a secret, set the environment variable %[1]s", name)
			}
			value, err = a.ReadSecret("Value for "+name+": ", "")
			if err != nil {
				return err
			}
		}
		setVariable(r, name, value)
	}
	return nil
}

func setVariable(r *model.CreateInstanceRequest, name, value string) {
	if r.Template.Variables == nil {
		r.Template.Variables = map[string]string{}
	}
	r.Template.Variables[name] = value
}

// refuseSecrets returns an error if the value of a secret variable was given on the command line, where every user of
// this machine can see it.
func (v *variableFlags) refuseSecrets(ctx context.Context, cl *client.Client, template string) error {
	if !slices.ContainsFunc(*v, func(text string) bool { return strings.Contains(text, "=") }) {
		return nil
	}

	t, err := cl.Templates.Get(ctx, template)
	if err != nil {
		return err
	}

	for _, text := range *v {
		name, _, hasValue := strings.Cut(text, "=")
		secret := slices.ContainsFunc(t.Variables, func(variable model.Variable) bool {
			return variable.Name == name && variable.Type == model.VarSecret
		})
		if hasValue && secret {
			return cli.Usagef("can't pass secret %s on the command line: other users of this machine can see it", name).
				Advise("Use --var %s to read it from $%[1]s or a prompt. If you passed a real secret, rotate it", name)
		}
	}
	return nil
}
