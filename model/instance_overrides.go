package model

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
)

// Overrides are the settings that were chosen for one instance, with flags or in the web UI, as opposed to those from
// its template or berth.yaml. They're recorded so that `berth up --recreate` can apply them to the replacement, and
// have no effect on the instance itself.
//
// An Overrides must never be modified, because copies of an instance share it.
type Overrides struct {
	Template        string            `json:"template,omitempty" cbor:"1,keyasint,omitempty"`
	Variables       map[string]string `json:"variables,omitempty" cbor:"2,keyasint,omitempty" doc:"template variables, except for secret ones"`
	SecretVariables []string          `json:"secret_variables,omitempty" cbor:"3,keyasint,omitempty" doc:"names of the secret template variables that were given"`
	Spec            Spec              `json:"spec,omitzero" cbor:"4,keyasint,omitzero"`
	Policies        PolicyRequest     `json:"policies,omitzero" cbor:"5,keyasint,omitzero"`
	Resources       ResourceRequest   `json:"resources,omitzero" cbor:"6,keyasint,omitzero"`
	PortAccess      map[string]string `json:"port_access,omitempty" cbor:"7,keyasint,omitempty" doc:"owner or public, by port name"`

	// For these settings, only the fact that the user chose them is recorded. Their values are read from the instance,
	// because they can also change in other ways, such as when a member in WebUsers leaves the workspace.
	HasWebAccess   bool `json:"has_web_access,omitempty" cbor:"8,keyasint,omitempty" doc:"whether the instance's web_access and web_users were chosen"`
	HasDescription bool `json:"has_description,omitempty" cbor:"9,keyasint,omitempty" doc:"whether the instance's description was chosen"`
	HasProject     bool `json:"has_project,omitempty" cbor:"10,keyasint,omitempty" doc:"whether the instance's project was chosen"`
	HasLifetime    bool `json:"has_lifetime,omitempty" cbor:"11,keyasint,omitempty" doc:"whether the instance's to_be_deleted_at was chosen"`
}

// AsOverrides returns all of the request's settings as overrides. The result includes the values of secret variables,
// so it must go through WithoutSecrets before it's stored.
func (r *CreateInstanceRequest) AsOverrides() *Overrides {
	o := &Overrides{
		Template:       r.Template.Name,
		Variables:      maps.Clone(r.Template.Variables),
		Spec:           r.Spec,
		Policies:       r.PolicyRequest,
		Resources:      r.Resources,
		HasWebAccess:   r.WebAccess != "" || len(r.WebUsers) > 0,
		HasDescription: r.Description != "",
		HasProject:     r.Project != "",
		HasLifetime:    !r.ToBeDeletedAt.IsZero(),
	}

	// The uploaded files stay on the volume, so Spec.WorkDir is all that a replacement needs.
	o.Spec.Upload = nil
	o.Spec.Provenance = nil

	o.Spec.WebAccess = "" // HasWebAccess stands in for the value.
	return o
}

// WithoutSecrets returns a copy that keeps the names of the template's secret variables, but not their values.
func (o *Overrides) WithoutSecrets(t *Template) *Overrides {
	redacted := *o
	redacted.Variables = nil
	redacted.SecretVariables = nil

	for _, v := range t.Variables {
		value, given := o.Variables[v.Name]
		if !given {
			continue
		}

		if v.Type == VarSecret {
			redacted.SecretVariables = append(redacted.SecretVariables, v.Name)
		} else {
			redacted.Variables = mergeStrings(redacted.Variables, map[string]string{v.Name: value})
		}
	}
	return &redacted
}

// With returns a copy of o with newer applied on top. Older settings that conflict with the newer ones are dropped.
func (o *Overrides) With(newer *Overrides) *Overrides {
	merged := *o
	merged.Template = cmp.Or(newer.Template, o.Template)
	merged.Variables = mergeStrings(o.Variables, newer.Variables)
	merged.PortAccess = mergeStrings(o.PortAccess, newer.PortAccess)

	// A new GPU count can invalidate older settings. A GPU fraction requires exactly one GPU, and an idle timeout
	// requires GPUs unless the instance is a service.
	if gpus := newer.Resources.GPUCount; gpus != nil && *gpus != 1 {
		merged.Resources.GPUFraction = nil
		if *gpus == 0 && o.Spec.Serve == nil {
			merged.Spec.IdleTimeout = nil
		}
	}

	Overlay(&merged.Spec, &newer.Spec)
	Overlay(&merged.Policies, &newer.Policies)
	Overlay(&merged.Resources, &newer.Resources)

	merged.HasWebAccess = o.HasWebAccess || newer.HasWebAccess
	merged.HasDescription = o.HasDescription || newer.HasDescription
	merged.HasProject = o.HasProject || newer.HasProject
	merged.HasLifetime = o.HasLifetime || newer.HasLifetime
	return &merged
}

// mergeStrings returns the union of two maps, preferring newer's values. It doesn't modify either map.
func mergeStrings(older, newer map[string]string) map[string]string {
	if len(newer) == 0 {
		return older
	}
	merged := make(map[string]string, len(older)+len(newer))
	maps.Copy(merged, older)
	maps.Copy(merged, newer)
	return merged
}

// PortAccessOf returns who can reach each port, in the format of Overrides.PortAccess.
func PortAccessOf(ports []Port) map[string]string {
	access := map[string]string{}
	for _, p := range ports {
		access[p.Name] = PortOwner
		if p.Publish {
			access[p.Name] = PortPublic
		}
	}
	return access
}

// Flags returns the command-line flags, such as --gpus, of the settings that o contains, in sorted order.
func (o *Overrides) Flags() []string {
	isSet := map[string]bool{
		"template":    o.Template != "",
		"var":         len(o.Variables) > 0,
		"upload":      o.Spec.WorkDir != "",
		"restart":     o.Policies.RestartPolicy.Mode != "",
		"access":      o.HasWebAccess || len(o.PortAccess) > 0,
		"description": o.HasDescription,
		"project":     o.HasProject,
		"lifetime":    o.HasLifetime,
	}

	options := slices.Concat(OptionsOf(&o.Spec), OptionsOf(&o.Policies), OptionsOf(&o.Resources))
	for _, option := range options {
		value := reflect.ValueOf(option.Value).Elem()
		isSet[option.Flag] = !isUnset(value)
	}

	var flags []string
	for _, name := range slices.Sorted(maps.Keys(isSet)) {
		if isSet[name] {
			flags = append(flags, "--"+name)
		}
	}
	return flags
}

// Validate limits the number and size of the settings. Their values are checked when they're used in a request.
// o may be nil.
func (o *Overrides) Validate() error {
	if o == nil {
		return nil
	}

	s := &o.Spec
	items := len(o.Variables) + len(o.SecretVariables) + len(o.PortAccess) +
		len(s.Command) + len(s.Entrypoint) + len(s.Env) + len(s.Secrets) + len(s.Ports) + len(s.Shares) + len(s.Models)
	if err := validateCount("overrides", items, maxOverrideItems); err != nil {
		return err
	}

	if size := o.textSize(); size > maxOverrideSize {
		return InvalidField("overrides", "settings are too large (%d bytes, max %d)", size, maxOverrideSize)
	}
	return nil
}

const (
	// maxOverrideItems is more than the combined length of all lists in any valid request.
	maxOverrideItems = 2048
	// maxOverrideSize fits the largest possible command and environment, with space left for the other settings.
	maxOverrideSize = MaxSpecSize + MaxArgumentSize
)

// textSize returns the total size of o's strings in bytes. o may be nil.
func (o *Overrides) textSize() int {
	if o == nil {
		return 0
	}

	size := textSize(reflect.ValueOf(o)) // covers everything but maps
	for _, valuesByName := range []map[string]string{o.Variables, o.PortAccess} {
		for name, value := range valuesByName {
			size += len(name) + len(value)
		}
	}
	return size
}
