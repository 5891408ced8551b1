package model

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Variable is a typed parameter of a template.
type Variable struct {
	Name        string       `json:"name" cbor:"1,keyasint"`
	Type        VariableType `json:"type" cbor:"2,keyasint"`
	Description string       `json:"description,omitempty" cbor:"3,keyasint,omitempty"`
	Default     string       `json:"default,omitempty" cbor:"4,keyasint,omitempty"`
	Required    bool         `json:"required,omitempty" cbor:"5,keyasint,omitempty"`
	Options     []string     `json:"options,omitempty" cbor:"6,keyasint,omitempty" doc:"if set, the only allowed values"`
	// Generate creates a random value for a secret without a value when the instance is
	// created. The owner finds the value in the endpoints of the instance.
	Generate bool `json:"generate,omitempty" cbor:"7,keyasint,omitempty" doc:"a secret without a value gets a random value"`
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

// Bounds of the variables of a template.
const (
	MaxVariables    = 100
	MaxOptions      = 256  // per variable
	MaxVariableUses = 1000 // ${name} per template; each may insert MaxText bytes
)

var variableName = regexp.MustCompile(`^[a-z][a-zA-Z0-9_]{0,62}$`)

func (v *Variable) validate() error {
	field := "variables." + v.Name
	if !variableName.MatchString(v.Name) {
		return InvalidField("variables", "%q can't be a variable's name: letters, digits and _, beginning with a small letter", v.Name)
	}
	if !slices.Contains([]VariableType{VarString, VarInt, VarBool, VarSecret, VarPublicKey}, v.Type) {
		return InvalidField(field, "type %q is none of string, int, bool, secret, public_key", v.Type)
	}
	if v.Type == VarSecret && (v.Default != "" || len(v.Options) > 0) {
		return InvalidField(field, "a secret can't have a default or options: templates can be read by others")
	}
	if v.Generate && v.Type != VarSecret {
		return InvalidField(field, "only a secret can be generated, it is of type %s", v.Type)
	}
	err := cmp.Or(
		validateText(field, v.Description, MaxText),
		validateCount(field+".options", len(v.Options), MaxOptions),
	)
	for _, option := range v.Options {
		err = cmp.Or(err, validateText(field+".options", option, MaxText))
	}
	if err == nil && v.Default != "" {
		return v.validateValue(v.Default)
	}
	return err
}

// validateValue checks a value against the type and the options of the variable.
func (v *Variable) validateValue(value string) error {
	field := "template.variables." + v.Name
	if err := validateText(field, value, MaxText); err != nil {
		return err
	}
	switch v.Type {
	case VarInt:
		if _, err := strconv.ParseInt(value, 10, 64); err != nil {
			return InvalidField(field, "%q is not a whole number", value)
		}
	case VarBool:
		if value != "true" && value != "false" {
			return InvalidField(field, "%q is neither true nor false", value)
		}
	case VarPublicKey:
		if !IsPublicKey(value) {
			return InvalidField(field, "is not an OpenSSH public key (ssh-ed25519 AAAA… name)")
		}
	}
	if len(v.Options) > 0 && !slices.Contains(v.Options, value) {
		return InvalidField(field, "%q is none of %s", value, strings.Join(v.Options, ", "))
	}
	return nil
}

// IsPublicKey reports whether a text begins like a public key of OpenSSH.
func IsPublicKey(text string) bool {
	return strings.HasPrefix(text, "ssh-") || strings.HasPrefix(text, "ecdsa-") || strings.HasPrefix(text, "sk-")
}

func (v *Variable) missingError(template string) error {
	advice := ""
	if v.Type == VarPublicKey {
		advice = ": set it, or store your SSH key once with berth ssh-key add FILE.pub"
	}
	return InvalidField("template.variables."+v.Name, "is required by template %s (%s)%s", template, v.Type, advice)
}

// variableUse is a ${name} in a text of a template.
type variableUse struct {
	name, field string
	// allowsSecrets reports whether the text may contain secrets: only the node inserts their values, and only the owner
	// can read the text.
	allowsSecrets bool
}

func (s *Spec) variableUses() (uses []variableUse) {
	s.mapTexts(func(field, text string, isForNode bool) string {
		for _, name := range placeholderNames(text) {
			uses = append(uses, variableUse{name, field, isForNode && field != "probe.http_path"})
		}
		return text
	})
	return uses
}

// mapTexts returns a copy of the spec, with replace applied to each text that may contain template variables. isForNode
// is true for texts in which the node later inserts the values of secrets.
func (s *Spec) mapTexts(replace func(field, text string, isForNode bool) string) Spec {
	t := *s
	t.Image = replace("image", t.Image, false)
	t.Entrypoint, t.Command, t.Env, t.Ports = slices.Clone(t.Entrypoint), slices.Clone(t.Command), slices.Clone(t.Env), slices.Clone(t.Ports)
	for i := range t.Entrypoint {
		t.Entrypoint[i] = replace("entrypoint", t.Entrypoint[i], false)
	}
	for i := range t.Command {
		t.Command[i] = replace("command", t.Command[i], false)
	}
	for i := range t.Env {
		e := &t.Env[i]
		e.Value = replace("env."+e.Name, e.Value, true)
	}
	for i := range t.Ports {
		p := &t.Ports[i]
		p.Path, p.Number = replace("ports."+p.Name, p.Path, true), replace("ports."+p.Name, p.Number, false)
	}
	if t.Probe != nil {
		p := *t.Probe
		p.HTTPPath, p.Port = replace("probe.http_path", p.HTTPPath, true), replace("probe.port", p.Port, false)
		t.Probe = &p
	}
	return t
}

func (t *Template) validatePlaceholders() error {
	uses := t.variableUses()
	for _, use := range uses {
		switch v := t.variable(use.name); {
		case v == nil:
			return InvalidField(use.field, "${%[1]s} stands for a variable, and the template has no variable %[1]s: "+
				"add the variable, or write $${%[1]s} for a literal ${%[1]s}", use.name)
		case v.Type == VarSecret && !use.allowsSecrets:
			return InvalidField(use.field,
				"${%s} is a secret, which may stand in env and in the paths of ports only: commands and images can be read by others", use.name)
		}
	}
	if len(uses) > MaxVariableUses {
		return InvalidField("variables", "are used %d times; at most %d", len(uses), MaxVariableUses)
	}
	return nil
}

func (t *Template) variable(name string) *Variable {
	i := slices.IndexFunc(t.Variables, func(v Variable) bool { return v.Name == name })
	if i < 0 {
		return nil
	}
	return &t.Variables[i]
}

func (t *Template) variableNames() string {
	var names []string
	for _, v := range t.Variables {
		names = append(names, v.Name)
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}
