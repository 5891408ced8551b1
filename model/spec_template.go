package model

import (
	"path"
	"time"
)

// Template is a preset of options for new instances, which a request can override. Each run (one start of an instance)
// has its own copy of the options with the variables filled in, so changing a template doesn't affect existing runs.
type Template struct {
	Name          string               `json:"name" cbor:"1,keyasint"`
	Description   string               `json:"description" cbor:"2,keyasint" required:"false"`
	Spec          `cbor:"43,keyasint"` // strings may refer to variables as ${name}
	PolicyRequest `cbor:"44,keyasint"`
	Variables     []Variable `json:"variables,omitempty" cbor:"6,keyasint,omitempty"`
	Resources     Resources  `json:"resources" cbor:"10,keyasint" required:"false" doc:"default resources; 0 means the template doesn't set a value"`
	Kind          RunKind    `json:"kind" cbor:"11,keyasint" required:"false" doc:"instance kind (default: interactive)"`
	BuiltIn       bool       `json:"built_in" cbor:"17,keyasint" readOnly:"true" doc:"whether the template ships with berth; built-in templates can't be modified"`
	CreatedAt     time.Time  `json:"created_at" cbor:"18,keyasint" readOnly:"true"`
	UpdatedAt     time.Time  `json:"updated_at" cbor:"19,keyasint" readOnly:"true"`
	ModifyIndex   uint64     `json:"modify_index" cbor:"20,keyasint" readOnly:"true"`
}

// Validate checks that the template can be rendered. It checks names, types, options and defaults, and that every
// ${name} refers to a declared variable.
func (t *Template) Validate() error {
	if err := ValidateLabel("name", t.Name, MaxSlug); err != nil {
		return err
	}
	if t.Image == "" {
		return InvalidField("image", "is required, e.g. demo:latest")
	}
	if err := t.Kind.validate(); err != nil {
		return err
	}

	if err := validateCount("variables", len(t.Variables), MaxVariables); err != nil {
		return err
	}
	for i := range t.Variables {
		v := &t.Variables[i]
		if err := v.validate(); err != nil {
			return err
		}
		// The lookup returns the first variable with this name, so any other result means that v is a duplicate.
		if first := t.variable(v.Name); first != v {
			return InvalidField("variables."+v.Name, "is defined twice")
		}
	}

	for _, e := range t.Env {
		if err := validateEnvName("env", e.Name); err != nil {
			return err
		}
	}

	if t.VolumePath != "" && !path.IsAbs(t.VolumePath) {
		return InvalidField("volume_path", "must be an absolute path (got %q)", t.VolumePath)
	}
	if err := t.checkLayer("template"); err != nil { // rejects options that templates can't set
		return err
	}

	// Reject duplicate entries.
	if err := checkKeys("env", t.Env); err != nil {
		return err
	}
	if err := checkKeys("ports", t.Ports); err != nil {
		return err
	}
	if err := checkKeys("shares", t.Shares); err != nil {
		return err
	}

	if err := validateText("description", t.Description, MaxText); err != nil {
		return err
	}

	// Check the options, policies and resources that an instance would get if its request overrode nothing.
	unrendered := t.WithDefaults()
	if err := unrendered.validateOptions(); err != nil {
		return err
	}
	if err := t.validatePorts(); err != nil {
		return err
	}

	if err := validateStoragePolicy(t.StoragePolicy); err != nil {
		return err
	}
	policies := t.PoliciesFor(&PolicyRequest{})
	if err := checkOptions(&policies); err != nil {
		return err
	}

	resources := (&ResourceRequest{}).WithDefaults(t.Resources)
	if err := resources.Validate(); err != nil {
		return err
	}

	return t.validatePlaceholders()
}
