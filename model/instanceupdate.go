package model

import (
	"reflect"
	"time"
)

// UpdateInstanceRequest changes the fields of an instance that are present. Of the options in Spec and PolicyRequest,
// only the options with the struct tag "change" are allowed.
type UpdateInstanceRequest struct {
	Name          *string             `json:"name,omitempty" change:"stopped" doc:"a DNS label of at most 60 characters, unique in its workspace"`
	Description   Optional[string]    `json:"description,omitzero" change:"always" doc:"null removes the description"`
	Project       Optional[string]    `json:"project,omitzero" change:"stopped" doc:"id or title; null: none"`
	ToBeDeletedAt Optional[time.Time] `json:"to_be_deleted_at,omitzero" change:"always" doc:"such as 2026-01-31T12:00:00Z, with any offset; null: never"`
	Resources     ResourceRequest     `json:"resources,omitzero" change:"stopped" doc:"absent fields stay; the storage can't be smaller than the volume"`
	After         *[]Dependency       `json:"after,omitempty" change:"always" doc:"replaces the jobs to wait for, also for a pending run; an empty list removes all"`
	Budget        Optional[int64]     `json:"budget_micro_usd,omitzero" change:"always" doc:"of an array: the most that all members together may cost; null: no budget"`
	Spec
	PolicyRequest
}

// ChangeableOptions has the options with the struct tag "change", so that answers show what an UpdateInstanceRequest can set.
type ChangeableOptions Spec

// Changeable returns the options that can change, without the options that are 0 or empty.
func (s *RunSpec) Changeable() *ChangeableOptions {
	shown := &ChangeableOptions{StopGrace: new(s.StopGrace)} // an absent grace time would mean the default, not 0
	from, to := reflect.ValueOf(*s), reflect.ValueOf(shown).Elem()
	for i, o := range layerTypes[from.Type()] {
		if o.change == "" || o.see != "members" || from.Field(i).IsZero() {
			continue
		}
		field := to.Field(i)
		if field.Type() != from.Field(i).Type() { // a layer has pointers to numbers
			field.Set(reflect.New(field.Type().Elem()))
			field = field.Elem()
		}
		field.Set(from.Field(i))
	}
	return shown
}

// InstanceField is a field of an UpdateInstanceRequest.
type InstanceField struct {
	Name      string // in JSON
	Flag      string // of an option; empty for other fields
	CanChange bool
	NeedsStop bool // the field can change only while the instance has no run
}

// InstanceFields are the fields of an UpdateInstanceRequest, including all options.
var InstanceFields = func() (fields []InstanceField) {
	for _, layer := range []any{UpdateInstanceRequest{}, Spec{}, PolicyRequest{}} {
		for _, o := range readTags(layer)[reflect.TypeOf(layer)] {
			if o.Name != "" { // embedded structs have no name
				fields = append(fields, InstanceField{o.Name, o.Flag, o.change != "", o.change == "stopped"})
			}
		}
	}
	return fields
}()

// ChangedFields returns the fields of InstanceFields in which two versions of an instance differ.
func (i *Instance) ChangedFields(next *Instance) (changed []InstanceField) {
	differs := map[string]bool{
		"name": i.Name != next.Name, "description": i.Description != next.Description, "project": i.Project != next.Project,
		"to_be_deleted_at": !i.ToBeDeletedAt.Equal(next.ToBeDeletedAt), "resources": i.Resources != next.Resources,
		"budget_micro_usd": !reflect.DeepEqual(i.Budget, next.Budget),
	}
	for _, pair := range [][2]any{{i.Spec, next.Spec}, {i.Policies, next.Policies}} {
		have, want := reflect.ValueOf(pair[0]), reflect.ValueOf(pair[1])
		for at, o := range layerTypes[have.Type()] {
			a, b := have.Field(at), want.Field(at)
			differs[o.Name] = (!isUnset(a) || !isUnset(b)) && !reflect.DeepEqual(a.Interface(), b.Interface())
		}
	}
	for _, field := range InstanceFields {
		if differs[field.Name] {
			changed = append(changed, field)
		}
	}
	return changed
}

// CheckIdleTimeout refuses an idle timeout or a warning time that a request sets, if the setting would have no effect.
// s has the final options.
func (s *RunSpec) CheckIdleTimeout(requested *Spec, gpuCount int) error {
	hasOwnWarning := requested.IdleWarn != nil && *requested.IdleWarn > 0
	switch {
	case requested.IdleTimeout != nil && *requested.IdleTimeout > 0 && gpuCount == 0:
		return InvalidField("idle_timeout_seconds", "only an instance with GPUs can be idle: set 0 for an instance without GPUs")
	case hasOwnWarning && s.IdleTimeout == 0:
		return InvalidField("idle_warn_seconds", "the instance has no idle timeout, so there is no stop to warn of")
	case hasOwnWarning && *requested.IdleWarn >= s.IdleTimeout:
		return InvalidField("idle_warn_seconds", "%d isn't less than the idle timeout of %d", *requested.IdleWarn, s.IdleTimeout)
	}
	return nil
}
