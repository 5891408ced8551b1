package model

import (
	"regexp"
	"slices"
	"strings"
)

// CommandVariable is the template variable that holds the command line that a user gives to a job. If the variable is
// left empty and Template.Command has "${command}" as an argument, the image's default command runs instead.
const CommandVariable = "command"

// Render replaces the template's variables with values, and returns the resulting spec.
//
// public holds the value of every variable that isn't a secret, including defaults. secrets holds the plaintext of the
// secret variables, which the caller must encrypt. The spec still refers to those as ${name}, and the node fills them
// in when the container starts. random generates the values of secrets that have Variable.Generate set.
func (t *Template) Render(
	values map[string]string, random func() string,
) (spec RunSpec, public map[string]string, secrets map[string]Secret, err error) {
	for name := range values {
		if t.variable(name) == nil {
			return spec, nil, nil, InvalidField("template.variables."+name,
				"not defined by template %s (available: %s)", t.Name, t.variableNames())
		}
	}

	// Work out each variable's value.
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

	// Substitute the values. forNode is true for the strings in which the node will fill in secrets.
	rendered := t.mapTexts(func(_, text string, forNode bool) string {
		if forNode {
			return expandForNode(text, public, secrets)
		}
		return expandAll(withoutExec(text, public[CommandVariable]), public)
	})
	spec = rendered.WithDefaults()

	// If the command line was left empty, let the image's default command run.
	commandLine, declared := public[CommandVariable]
	if declared && commandLine == "" && slices.Contains(t.Command, "${"+CommandVariable+"}") {
		spec.Command = nil
	}

	spec.resolveProbe()
	spec.addServiceDefaults(&rendered)

	clearsEntrypoint := slices.Equal(spec.Entrypoint, []string{""})
	if len(spec.Command) == 0 && clearsEntrypoint {
		return spec, nil, nil, InvalidField("entrypoint", "a command is required when the entrypoint is empty")
	}
	return spec, public, secrets, spec.Validate()
}

// execOfCommand matches a shell's exec whose arguments include CommandVariable, as in "cd /data; exec ${command}".
// Group 1 is the separator or keyword before "exec", and group 2 is the arguments up to and including the variable.
var execOfCommand = regexp.MustCompile(`(?m)((?:^|[;&|]|\bthen|\belse)[ \t]*)exec[ \t]+((?:[^;&|\n'"]|\\\n|"[^"]*"|'[^']*')*\$\{` +
	CommandVariable + `\})`)

// withoutExec turns "exec ${command}" in a template's shell script into "${command}" if the user's commandLine may
// contain more than one command. Otherwise, "exec a && b" would skip b and still succeed.
func withoutExec(script, commandLine string) string {
	if !strings.ContainsAny(commandLine, ";&|\n") {
		return script
	}
	return execOfCommand.ReplaceAllString(script, "$1$2")
}

// WithStoredKeys adapts the template for a user who has stored SSH keys. Public key variables become optional, since
// the container reads the stored keys from the file named by BERTH_AUTHORIZED_KEYS.
func (t *Template) WithStoredKeys() *Template {
	return t.withOptionalVariables(func(v Variable) bool { return v.Type == VarPublicKey })
}

// withOptionalVariables returns a copy of the template in which the variables that match isOptional aren't required.
func (t *Template) withOptionalVariables(isOptional func(Variable) bool) *Template {
	updated := *t
	updated.Variables = slices.Clone(t.Variables)
	for i, v := range updated.Variables {
		updated.Variables[i].Required = v.Required && !isOptional(v)
	}
	return &updated
}

// WithDefaults returns the final options: berth's defaults, overridden by whatever s sets.
func (s *Spec) WithDefaults() RunSpec {
	r := RunSpec{StopGrace: DefaultStopGrace, Stoppable: true}
	Overlay(&r, s)
	return r
}

// ForKind adapts the template to the given kind of instance. If kind is empty or matches the template's, it returns t.
// Otherwise it returns a copy without the policies, probe, idle timeout and service options. A job, for example, must
// not inherit a service's restart policy.
func (t *Template) ForKind(kind RunKind) *Template {
	if kind == "" || kind == t.Kind {
		return t
	}

	adapted := *t
	adapted.Kind = kind
	adapted.PolicyRequest = PolicyRequest{}
	adapted.Probe = nil
	adapted.IdleTimeout = nil
	adapted.Serve = nil
	adapted.Models = nil
	adapted.HealthPath = ""
	return &adapted
}

// PoliciesFor returns the policies of an instance: the template's policies, overridden by the request.
func (t *Template) PoliciesFor(r *PolicyRequest) (p Policies) {
	Overlay(&p, &t.PolicyRequest)
	Overlay(&p, r)
	return p
}
