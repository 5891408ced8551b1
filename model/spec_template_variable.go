package model

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Variable is a typed parameter of a template. The template's strings refer to it as ${name}, and users supply its
// value when they create an instance.
type Variable struct {
	Name        string       `json:"name" cbor:"1,keyasint"`
	Type        VariableType `json:"type" cbor:"2,keyasint"`
	Description string       `json:"description,omitempty" cbor:"3,keyasint,omitempty"`
	Default     string       `json:"default,omitempty" cbor:"4,keyasint,omitempty"`
	Required    bool         `json:"required,omitempty" cbor:"5,keyasint,omitempty"`
	Options     []string     `json:"options,omitempty" cbor:"6,keyasint,omitempty" doc:"allowed values, if restricted"`
	// Generate gives a secret a random value if the instance is created without one. The owner can find the value in
	// the instance's endpoints.
	Generate bool `json:"generate,omitempty" cbor:"7,keyasint,omitempty" doc:"generate a random value for the secret if none is given"`
}

// VariableType is the type of a template variable.
type VariableType string

const (
	VarString    VariableType = "string"
	VarInt       VariableType = "int"
	VarBool      VariableType = "bool"
	VarSecret    VariableType = "secret"
	VarPublicKey VariableType = "public_key"
)

// Limits on a template's variables.
const (
	MaxVariables    = 100
	MaxOptions      = 256  // per variable
	MaxVariableUses = 1000 // ${name} references per template, each of which can insert up to MaxText bytes
)

var variableName = regexp.MustCompile(`^[a-z][a-zA-Z0-9_]{0,62}$`)

// validate checks the variable's definition.
func (v *Variable) validate() error {
	field := "variables." + v.Name
	if !variableName.MatchString(v.Name) {
		return InvalidField("variables",
			"name %q must start with a lowercase letter and contain only letters, digits and underscores", v.Name)
	}
	if !slices.Contains([]VariableType{VarString, VarInt, VarBool, VarSecret, VarPublicKey}, v.Type) {
		return InvalidField(field, "type must be string, int, bool, secret or public_key (got %q)", v.Type)
	}
	if v.Type == VarSecret && (v.Default != "" || len(v.Options) > 0) {
		return InvalidField(field, "a secret can't have a default or options, because other users can read templates")
	}
	if v.Generate && v.Type != VarSecret {
		return InvalidField(field, "only secrets can be generated (got type %s)", v.Type)
	}

	if err := validateText(field, v.Description, MaxText); err != nil {
		return err
	}
	if err := validateCount(field+".options", len(v.Options), MaxOptions); err != nil {
		return err
	}
	for _, option := range v.Options {
		if err := validateText(field+".options", option, MaxText); err != nil {
			return err
		}
	}

	if v.Default != "" {
		return v.validateValue(v.Default)
	}
	return nil
}

// validateValue checks a value against the variable's type and options.
func (v *Variable) validateValue(value string) error {
	field := "template.variables." + v.Name
	if err := validateText(field, value, MaxText); err != nil {
		return err
	}

	switch v.Type {
	case VarInt:
		if _, err := strconv.ParseInt(value, 10, 64); err != nil {
			return InvalidField(field, "must be an integer (got %q)", value)
		}
	case VarBool:
		if value != "true" && value != "false" {
			return InvalidField(field, "must be true or false (got %q)", value)
		}
	case VarPublicKey:
		if !IsPublicKey(value) {
			return InvalidField(field, "must be an OpenSSH public key, e.g. ssh-ed25519 AAAA…")
		}
	}

	if len(v.Options) > 0 && !slices.Contains(v.Options, value) {
		return InvalidField(field, "must be one of %s (got %q)", strings.Join(v.Options, ", "), value)
	}
	return nil
}

// IsPublicKey reports whether text starts like an OpenSSH public key.
func IsPublicKey(text string) bool {
	return strings.HasPrefix(text, "ssh-") || strings.HasPrefix(text, "ecdsa-") || strings.HasPrefix(text, "sk-")
}

// missingError returns the error for a required variable that has no value.
func (v *Variable) missingError(template string) error {
	err := InvalidField("template.variables."+v.Name, "is required by template %s (%s)", template, v.Type)
	if v.Type == VarPublicKey {
		return err.Advise("Set it, or save your SSH key for future use: `berth ssh-key add FILE.pub`")
	}
	return err
}

// variableUse is one occurrence of ${name} in a template.
type variableUse struct {
	name, field string
	// allowsSecrets is true if the field can refer to secret variables. That requires both that the node fills in the
	// field's secrets, and that only the instance's owner can read the result.
	allowsSecrets bool
}

// variableUses returns every ${name} reference in the spec.
func (s *Spec) variableUses() (uses []variableUse) {
	// mapTexts is used only to visit each string, so its result is discarded.
	s.mapTexts(func(field, text string, forNode bool) string {
		for _, name := range placeholderNames(text) {
			uses = append(uses, variableUse{
				name:          name,
				field:         field,
				allowsSecrets: forNode && field != "probe.http_path", // others can read a probe's path
			})
		}
		return text
	})
	return uses
}

// mapTexts returns a copy of the spec with replace applied to every string that can contain template variables. field
// is the string's name in error messages. forNode is true for the strings in which the node later fills in secrets.
func (s *Spec) mapTexts(replace func(field, text string, forNode bool) string) Spec {
	const forNode, serverOnly = true, false

	mapped := *s
	mapped.Image = replace("image", s.Image, serverOnly)

	mapped.Entrypoint = slices.Clone(s.Entrypoint)
	for i, arg := range s.Entrypoint {
		mapped.Entrypoint[i] = replace("entrypoint", arg, serverOnly)
	}

	mapped.Command = slices.Clone(s.Command)
	for i, arg := range s.Command {
		mapped.Command[i] = replace("command", arg, serverOnly)
	}

	mapped.Env = slices.Clone(s.Env)
	for i, e := range s.Env {
		mapped.Env[i].Value = replace("env."+e.Name, e.Value, forNode)
	}

	mapped.Ports = slices.Clone(s.Ports)
	for i, p := range s.Ports {
		mapped.Ports[i].Path = replace("ports."+p.Name, p.Path, forNode)
		mapped.Ports[i].Number = replace("ports."+p.Name, p.Number, serverOnly)
	}

	if s.Probe != nil {
		probe := *s.Probe
		probe.HTTPPath = replace("probe.http_path", probe.HTTPPath, forNode)
		probe.Port = replace("probe.port", probe.Port, serverOnly)
		mapped.Probe = &probe
	}
	return mapped
}

// validatePlaceholders checks that every ${name} refers to a declared variable that's allowed in its field.
func (t *Template) validatePlaceholders() error {
	uses := t.variableUses()
	for _, use := range uses {
		v := t.variable(use.name)
		if v == nil {
			return InvalidField(use.field, "undefined template variable ${%s}", use.name).
				Advise("Define it, or write $${%[1]s} for a literal ${%[1]s}", use.name)
		}
		if v.Type == VarSecret && !use.allowsSecrets {
			return InvalidField(use.field,
				"secret ${%s} can only be used in env and port paths, because other users can see commands and images",
				use.name)
		}
	}

	if len(uses) > MaxVariableUses {
		return InvalidField("variables", "too many references (%d, max %d)", len(uses), MaxVariableUses)
	}
	return nil
}

// variable returns the first variable with the given name, or nil if there is none.
func (t *Template) variable(name string) *Variable {
	i := slices.IndexFunc(t.Variables, func(v Variable) bool { return v.Name == name })
	if i < 0 {
		return nil
	}
	return &t.Variables[i]
}

// variableNames lists the template's variables for an error message.
func (t *Template) variableNames() string {
	var names []string
	for _, v := range t.Variables {
		names = append(names, v.Name)
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}
