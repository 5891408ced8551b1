package exalsius

import (
	"context"

	"berth/api"
	"berth/model"
)

// Template is a template with the values of its variables.
type Template struct {
	Name        string         `json:"name" required:"true"`
	Description string         `json:"description,omitempty"`
	Variables   map[string]any `json:"variables" required:"false" doc:"template variables (strings, numbers or booleans)"`
}

// alias is a second name of a built-in template, with other names for its variables. The exalsius command
// line requires these names.
type alias struct {
	template  string            // name in berth
	variables map[string]string // name in the alias → name in the template
	// unsupported has the variables that the template lacks, each with the error message for a value that
	// isn't empty.
	unsupported map[string]string
}

// aliases has the aliases by name. If the cluster has a template with the same name, that template is used.
var aliases = map[string]alias{
	"jupyter-notebook-template": {template: "jupyter-notebook", variables: map[string]string{"notebookPassword": "token"}},
	"vscode-devcontainer-template": {template: "ssh-dev", variables: map[string]string{"sshPublicKey": "public_key"},
		unsupported: map[string]string{"sshPassword": "password login isn't supported. Leave the password empty and set sshPublicKey"}},
}

type templates struct {
	Total int `header:"X-Total-Count"`
	Body  struct {
		Templates []Template `json:"workspace_templates"`
		Total     int        `json:"total" format:"int32"`
	}
}

func listTemplates(_ context.Context, v *api.View, _ *struct{}) (*templates, error) {
	out := &templates{}
	b := &out.Body
	b.Templates = []Template{}
	for t := range v.Templates("") {
		b.Templates = append(b.Templates, templateOf(t))
		for name, a := range aliases {
			if a.template == t.Name && v.Template(name) == nil {
				b.Templates = append(b.Templates, a.rename(name, templateOf(t)))
			}
		}
	}

	out.Total, b.Total = len(b.Templates), len(b.Templates)
	return out, nil
}

func templateOf(t *model.Template) Template {
	out := Template{Name: t.Name, Description: t.Description, Variables: map[string]any{}}
	for _, variable := range t.Variables {
		out.Variables[variable.Name] = variable.Default
	}
	return out
}

// rename returns a template with the given name and with the variables of the alias.
func (a alias) rename(name string, t Template) Template {
	t.Name = name
	for shown, variable := range a.variables {
		t.Variables[shown] = t.Variables[variable]
		delete(t.Variables, variable)
	}
	for shown := range a.unsupported {
		t.Variables[shown] = ""
	}
	return t
}

// resolveAlias replaces an alias in a request, and the names of its variables, by the names in berth.
func resolveAlias(v *api.View, choice *model.TemplateChoice) error {
	a, ok := aliases[choice.Name]
	if !ok || v.Template(choice.Name) != nil {
		return nil
	}

	choice.Name = a.template
	for shown, advice := range a.unsupported {
		if choice.Variables[shown] != "" {
			return model.InvalidField("template.variables."+shown, "%s", advice)
		}
		delete(choice.Variables, shown)
	}

	for shown, variable := range a.variables {
		if value, given := choice.Variables[shown]; given {
			choice.Variables[variable] = value
			delete(choice.Variables, shown)
		}
	}
	return nil
}
