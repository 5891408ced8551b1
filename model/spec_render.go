package model

import (
	"regexp"
	"slices"
	"strings"
)

// CommandVariable is the template variable that holds a job's command line. If it's optional and left empty, a template
// command that takes it as an argument is dropped, so the image's default command runs.
const CommandVariable = "command"

// Render replaces the variables of the template by values. public contains the values of all
// variables except secrets, including defaults. secrets contains the plain text of secret
// variables, which the caller must encrypt; the spec keeps ${name} for them, and the node
// replaces ${name} when the container starts. random generates the values of secrets with
// Variable.Generate.
func (t *Template) Render(values map[string]string, random func() string) (spec RunSpec, public map[string]string, secrets map[string]Secret, err error) {
	for name := range values {
		if t.variable(name) == nil {
			return spec, nil, nil, InvalidField("template.variables."+name, "not defined by template %s (available: %s)", t.Name, t.variableNames())
		}
	}

	public = map[string]string{}
	secrets = map[string]Secret{}
	for i := range t.Variables {
		v := &t.Variables[i]
		value, given := values[v.Name]
		if !given {
			value = v.Default
		}
		if value == "" && v.Generate {
			value = random()
		}
		if value == "" && v.Required {
			return spec, nil, nil, v.missingError(t.Name)
		}

		if value != "" {
			if err := v.validateValue(value); err != nil {
				return spec, nil, nil, err
			}
		}

		if v.Type == VarSecret {
			secrets[v.Name] = NewSecret(value)
		} else {
			public[v.Name] = value
		}
	}

	// forNode marks the texts in which the node will replace the secrets.
	layer := t.mapTexts(func(_, text string, forNode bool) string {
		if forNode {
			return expandForNode(text, public, secrets)
		}
		return expandAll(withoutExec(text, public[CommandVariable]), public)
	})

	spec = layer.WithDefaults()
	if line, declared := public[CommandVariable]; declared && line == "" && slices.Contains(t.Command, "${"+CommandVariable+"}") {
		spec.Command = nil
	}

	spec.resolveProbe()
	spec.addServiceDefaults(&layer)
	if len(spec.Command) == 0 && slices.Equal(spec.Entrypoint, []string{""}) {
		return spec, nil, nil, InvalidField("entrypoint", "a command is required when the entrypoint is empty")
	}
	return spec, public, secrets, spec.Validate()
}

// execOfCommand matches a shell's exec whose arguments include CommandVariable.
var execOfCommand = regexp.MustCompile(`(?m)((?:^|[;&|]|\bthen|\belse)[ \t]*)exec[ \t]+((?:[^;&|\n'"]|\\\n|"[^"]*"|'[^']*')*\$\{` + CommandVariable + `\})`)

// withoutExec adapts a template's script to a line with several commands. "exec a && b" would skip b and succeed.
func withoutExec(script, line string) string {
	if !strings.ContainsAny(line, ";&|\n") {
		return script
	}
	return execOfCommand.ReplaceAllString(script, "$1$2")
}

// WithStoredKeys returns the template for a user with stored SSH keys: variables for public keys may
// stay empty, since the container reads the stored keys from the file that BERTH_AUTHORIZED_KEYS names.
func (t *Template) WithStoredKeys() *Template {
	return t.withOptionalVariables(func(v Variable) bool { return v.Type == VarPublicKey })
}

// withOptionalVariables returns a copy of the template in which some variables aren't required.
func (t *Template) withOptionalVariables(isOptional func(Variable) bool) *Template {
	n := *t
	n.Variables = slices.Clone(t.Variables)
	for i, v := range n.Variables {
		n.Variables[i].Required = v.Required && !isOptional(v)
	}
	return &n
}

// WithDefaults returns the final options: the defaults of berth, overridden by the options that s sets.
func (s *Spec) WithDefaults() RunSpec {
	r := RunSpec{StopGrace: DefaultStopGrace, Stoppable: true}
	Overlay(&r, s)
	return r
}

// ForKind returns the template adapted to instances of a kind; an empty kind means the template's kind. For another
// kind, ForKind drops the policies, the probe and the idle timeout: for example, a job must not inherit the restart
// policy of a service.
func (t *Template) ForKind(kind RunKind) *Template {
	if kind == "" || kind == t.Kind {
		return t
	}
	n := *t
	n.Kind = kind
	n.PolicyRequest = PolicyRequest{}
	n.Probe = nil
	n.IdleTimeout = nil
	n.Serve = nil
	n.Models = nil
	return &n
}

// PoliciesFor returns the policies of an instance: the template's policies, overridden by the request.
func (t *Template) PoliciesFor(r *PolicyRequest) (p Policies) {
	Overlay(&p, &t.PolicyRequest)
	Overlay(&p, r)
	return p
}
