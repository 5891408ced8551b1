package workload

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// TemplateCommand returns the berth template command. A template is a named set of defaults for instances or jobs, such
// as the image and command, with variables that the user fills in.
func TemplateCommand(a *cli.App) *cobra.Command {
	return a.Group("template", "Manage instance and job templates", []string{"templates", "tmpl"}, templateNames,
		templateListCommand(a), templateGetCommand(a), templateCreateCommand(a), templateRemoveCommand(a))
}

func templateView(*cli.NameResolver) output.View[model.Template] {
	return output.View[model.Template]{
		Columns: []output.Column[model.Template]{
			{Title: "NAME", Cell: func(t *model.Template) string { return t.Name }},
			{Title: "IMAGE", Cell: func(t *model.Template) string { return t.Image }},
			{Title: "KIND", Cell: func(t *model.Template) string { return string(t.Kind) }},
			{Title: "VARIABLES", Cell: func(t *model.Template) string {
				return strings.Join(output.Map(t.Variables, variableText), " ")
			}},
			{Title: "BUILT-IN", Wide: true, Cell: func(t *model.Template) string {
				return output.YesOrNothing(t.BuiltIn)
			}},
			{Title: "AGE", Cell: func(t *model.Template) string { return output.Age(t.CreatedAt) }},
			{Title: "DESCRIPTION", Wide: true, Cell: func(t *model.Template) string { return t.Description }},
		},
		Detail: templateDetail,
	}
}

// variableText returns the name of a variable, with a star if a value is required.
func variableText(v model.Variable) string {
	if v.Required && v.Default == "" {
		return v.Name + "*"
	}
	return v.Name
}

// initText describes who provides PID 1, given a template's Init field. It returns "" if the field isn't set.
func initText(hasBerthInit *bool) string {
	switch {
	case hasBerthInit == nil:
		return ""
	case *hasBerthInit:
		return "provided by berth"
	}
	return "provided by the image"
}

func templateDetail(t *model.Template) []output.Section {
	resources := (&model.ResourceRequest{}).WithDefaults(t.Resources)
	spec := t.WithDefaults()
	variables := output.Map(t.Variables, func(v model.Variable) []string {
		return []string{variableText(v), string(v.Type), v.Default, strings.Join(v.Options, "|"), v.Description}
	})
	ports := output.Map(t.Ports, func(p model.Port) []string { return []string{p.Name, p.Number, p.Protocol} })
	shares := output.Map(t.Shares, func(m model.ShareMount) string { return m.Name + ":" + m.Target })

	return []output.Section{
		{Label: "Name", Text: t.Name},
		{Label: "Description", IsVerbatim: true, Text: t.Description},
		{Label: "Image", Text: t.Image},
		{Label: "Entrypoint", Text: strings.Join(t.Entrypoint, " ")},
		{Label: "Command", IsVerbatim: true, Text: commandText(&model.RunSpec{Command: t.Command})},
		{Label: "Init", Text: initText(t.Init)},
		{Label: "Kind", Text: string(t.Kind)},
		{Label: "Variables", IsVerbatim: true, Rows: variables},
		{Label: "Environment", IsVerbatim: true, Rows: envRows(t.Env)},
		{Label: "Ports", Rows: ports},
		{Label: "Volume path", Text: t.VolumePath},
		{Label: "Shares", Text: strings.Join(shares, " ")},
		{Label: "Resources", Text: resourcesText(&resources)},
		{Label: "Stoppable", Text: strconv.FormatBool(spec.Stoppable)},
		{Label: "Grace period", Text: words.Seconds(spec.StopGrace)},
		{Label: "Storage policy", Text: t.StoragePolicy},
		{Label: "Built-in", Text: output.YesOrNothing(t.BuiltIn)},
		{Label: "Created", Text: output.Time(t.CreatedAt)},
		{Label: "Updated", Text: output.Time(t.UpdatedAt)},
	}
}

func templateListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Short:   "List templates (* marks required variables)",
		Example: `  berth template ls`,
	}, cli.Templates.All(), templateView)
}

func templateGetCommand(a *cli.App) *cobra.Command {
	return cli.GetCommand(a, cobra.Command{
		Use:   "get NAME",
		Short: "Show a template and its variables",
		Example: `  berth template get demo
  berth template get demo -o yaml >mine.yaml`,
	}, cli.Templates.Get, templateView)
}

func templateCreateCommand(a *cli.App) *cobra.Command {
	var file string
	var replace bool
	c := &cobra.Command{
		Use:   "create -f FILE",
		Short: "Create a template from a file",
		Long: `Create a template from a YAML or JSON file that uses the API's field names. By default,
kind is interactive, stoppable is true and stop_grace_seconds is 30. Replacing a template
doesn't affect existing instances.

Use ${name} to insert a variable in image, command, env or ports. Write $${name} for a
literal ${name}.

Secrets are allowed in env and in port paths. Have the command read them from the
environment, because anyone on the node can see a process's arguments.`,
		Example: `  berth template create -f - <<EOF
  name: shell
  image: debian:12
  command: [sleep, "${seconds}"]
  variables:
  - {name: seconds, type: int, default: "600"}
  EOF`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, _ []string) error {
			if file == "" {
				return cli.Usagef("-f FILE is required").Advise("Run `%s --help` for usage", c.CommandPath())
			}

			var t model.Template
			if err := a.ReadRequest(file, &t); err != nil {
				return err
			}

			var saved *model.Template
			var err error
			verb := "created"
			if replace {
				verb = "saved"
				saved, err = cl.PutTemplate(c.Context(), t)
			} else {
				saved, err = cl.Templates.Create(c.Context(), t)
			}
			if err != nil {
				return err
			}

			if name := secretArgument(saved); name != "" {
				a.PrintNote("warning: the command appears to pass secret $%s as an argument, which anyone on the node can see",
					name)
				a.PrintNote("Read it from the environment, a file or stdin instead")
			}
			return a.PrintResult(saved, saved.Name, "template %s %s", saved.Name, verb)
		}),
	}
	c.Flags().StringVarP(&file, "file", "f", "", "template file, or - for stdin")
	c.Flags().BoolVar(&replace, "replace", false, "replace an existing template")
	return c
}

// secretArgument looks for an argument such as --option $NAME in a template's command, where the environment variable
// NAME contains a secret. It returns NAME, or "" if there is no such argument.
func secretArgument(t *model.Template) string {
	for _, variable := range t.Variables {
		for _, env := range t.Env {
			if variable.Type != model.VarSecret || !strings.Contains(env.Value, "${"+variable.Name+"}") {
				continue
			}
			// Match an option whose value is the variable, with or without "=", quotes and braces.
			option := regexp.MustCompile(`(^|\s)-[-\w]+[= ]?"?\$+\{?` + regexp.QuoteMeta(env.Name) + `\b`)
			if slices.ContainsFunc(t.Command, option.MatchString) {
				return env.Name
			}
		}
	}
	return ""
}

func templateRemoveCommand(a *cli.App) *cobra.Command {
	return cli.DeleteCommand(a, cobra.Command{
		Use:     "rm NAME...",
		Short:   "Delete templates (existing instances aren't affected)",
		Example: `  berth template rm shell`,
	}, cli.Templates, "template %s deleted")
}

// templateNames provides the names of all templates for shell completion.
var templateNames = cli.Templates.All().Names(func(t *model.Template) string { return t.Name })
