package workload

import (
	"context"
	"os"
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
		"variable of the template as name=value, or name for the value of the environment variable or of the terminal, as secrets need it; can be repeated")
}

// mergeInto adds the variables to a request. The value of a variable without = comes from the environment, or else
// from the terminal.
func (v *variableFlags) mergeInto(a *cli.App, r *model.CreateInstanceRequest) (err error) {
	for _, text := range *v {
		name, value, hasValue := strings.Cut(text, "=")
		if name == "" {
			return cli.Usagef("--var %q must be name=value, or name", text)
		}
		if !hasValue {
			value, hasValue = os.LookupEnv(name)
		}
		if !hasValue && !a.IsInteractive() {
			return cli.Usagef("--var %s has no value: use %s=VALUE, or for a secret the environment variable %s", name, name, name)
		}
		if !hasValue {
			if value, err = a.ReadSecret("Value of "+name+": ", ""); err != nil {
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

// refuseSecrets returns an error if a flag has the value of a secret variable, because all users of the host can read
// command lines.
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
		isSecret := func(variable model.Variable) bool { return variable.Name == name && variable.Type == model.VarSecret }
		if hasValue && slices.ContainsFunc(t.Variables, isSecret) {
			return cli.Usagef("all users of this machine can read the secret %s on the command line: "+
				"use --var %s, which takes the value from the environment variable %s or asks for it, and replace this value if it was real",
				name, name, name)
		}
	}
	return nil
}
