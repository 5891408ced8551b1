package exalsius

import (
	"context"

	"berth/api"
	"berth/model"
)

// Template names the template that an instance is created from, along with the values of its variables.
type Template struct {
	Name        string         `json:"name" required:"true"`
	Description string         `json:"description,omitempty"`
	Variables   map[string]any `json:"variables" required:"false" doc:"template variables (strings, numbers or booleans)"`
}

// alias presents a built-in template under the template and variable names that the exalsius CLI requires.
type alias struct {
	template  string            // the template's name in berth
	variables map[string]string // maps the alias's variable names to the template's

	// unsupported holds the variables that the template lacks, each with the error message to return if a request
	// sets it to a non-empty value.
	unsupported map[string]string
}

// aliases is keyed by name. If the cluster has a real template with the same name, it takes precedence.
var aliases = map[string]alias{
	"jupyter-notebook-template": {
		template:  "jupyter-notebook",
		variables: map[string]string{"notebookPassword": "token"},
	},
	"vscode-devcontainer-template": {
		template:  "ssh-dev",
		variables: map[string]string{"sshPublicKey": "public_key"},
		unsupported: map[string]string{
			"sshPassword": "password login isn't supported. Leave the password empty and set sshPublicKey",
		},
	},
}

// templates is the response to listTemplates.
type templates struct {
	Total int `header:"X-Total-Count"`
	Body  struct {
		Templates []Template `json:"workspace_templates"`
		Total     int        `json:"total" format:"int32"`
	}
}

// listTemplates lists every template with its variables' defaults. A template that has an alias is listed again under
// that name.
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

	out.Total = len(b.Templates)
	b.Total = out.Total
	return out, nil
}

func templateOf(t *model.Template) Template {
	out := Template{Name: t.Name, Description: t.Description, Variables: map[string]any{}}
	for _, variable := range t.Variables {
		out.Variables[variable.Name] = variable.Default
	}
	return out
}

// rename returns t under the given name, with the alias's variable names.
func (a alias) rename(name string, t Template) Template {
	t.Name = name
	for aliasVar, berthVar := range a.variables {
		t.Variables[aliasVar] = t.Variables[berthVar]
		delete(t.Variables, berthVar)
	}
	for aliasVar := range a.unsupported {
		t.Variables[aliasVar] = ""
	}
	return t
}

// resolveAlias translates an alias in a request, along with its variable names, to the names that berth uses.
func resolveAlias(v *api.View, choice *model.TemplateChoice) error {
	a, ok := aliases[choice.Name]
	if !ok || v.Template(choice.Name) != nil {
		return nil
	}

	choice.Name = a.template
	for aliasVar, advice := range a.unsupported {
		if choice.Variables[aliasVar] != "" {
			return model.InvalidField("template.variables."+aliasVar, "%s", advice)
		}
		delete(choice.Variables, aliasVar)
	}

	for aliasVar, berthVar := range a.variables {
		if value, given := choice.Variables[aliasVar]; given {
			choice.Variables[berthVar] = value
			delete(choice.Variables, aliasVar)
		}
	}
	return nil
}
