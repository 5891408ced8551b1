package model

import (
	"cmp"
	"path"
	"time"
)

// Template has the options from which instances are created; a request can override them. Each run has a rendered copy
// (with values in place of the variables), so a change of the template doesn't affect existing runs.
type Template struct {
	Name          string               `json:"name" cbor:"1,keyasint"`
	Description   string               `json:"description" cbor:"2,keyasint" required:"false"`
	Spec          `cbor:"43,keyasint"` // the texts may contain ${name} of variables
	PolicyRequest `cbor:"44,keyasint"`
	Variables     []Variable `json:"variables,omitempty" cbor:"6,keyasint,omitempty"`
	Resources     Resources  `json:"resources" cbor:"10,keyasint" required:"false" doc:"default resources; 0 means the template doesn't set a value"`
	Kind          RunKind    `json:"kind" cbor:"11,keyasint" required:"false" doc:"instance kind (default: interactive)"`
	BuiltIn       bool       `json:"built_in" cbor:"17,keyasint" readOnly:"true" doc:"whether the template ships with berth; built-in templates can't be modified"`
	CreatedAt     time.Time  `json:"created_at" cbor:"18,keyasint" readOnly:"true"`
	UpdatedAt     time.Time  `json:"updated_at" cbor:"19,keyasint" readOnly:"true"`
	ModifyIndex   uint64     `json:"modify_index" cbor:"20,keyasint" readOnly:"true"`
}

// Validate checks that the template can be rendered: names, types, options, defaults, and that
// a variable is declared for each ${name}.
func (t *Template) Validate() error {
	if err := ValidateLabel("name", t.Name, MaxSlug); err != nil {
		return err
	}
	if t.Image == "" {
		return InvalidField("image", "is required, e.g. demo:latest")
	}
	if err := cmp.Or(t.Kind.validate(), validateCount("variables", len(t.Variables), MaxVariables)); err != nil {
		return err
	}

	for i := range t.Variables {
		if err := t.Variables[i].validate(); err != nil {
			return err
		}
		if t.variable(t.Variables[i].Name) != &t.Variables[i] {
			return InvalidField("variables."+t.Variables[i].Name, "is defined twice")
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

	unrendered := t.WithDefaults()
	policies := t.PoliciesFor(&PolicyRequest{})
	resources := (&ResourceRequest{}).WithDefaults(t.Resources)
	return cmp.Or(
		t.checkLayer("template"), checkKeys("env", t.Env), checkKeys("ports", t.Ports), checkKeys("shares", t.Shares),
		validateText("description", t.Description, MaxText), unrendered.validateOptions(), t.validatePorts(),
		validateStoragePolicy(t.StoragePolicy), checkOptions(&policies), resources.Validate(), t.validatePlaceholders(),
	)
}
