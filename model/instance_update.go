package model

import (
	"reflect"
	"slices"
	"time"
)

// UpdateInstanceRequest changes the fields of an instance that are present. Of the options in Spec and PolicyRequest,
// only the options with the struct tag "change" are allowed. With change:"always", an active run gets the new value at
// once; with change:"start", only the next run does. The functions below read these tags by reflection (layerTypes).
type UpdateInstanceRequest struct {
	Name          *string             `json:"name,omitempty" change:"always" doc:"DNS label of up to 60 characters, unique in the workspace"`
	Description   Optional[string]    `json:"description,omitzero" change:"always" doc:"new description; null removes it"`
	Project       Optional[string]    `json:"project,omitzero" change:"start" doc:"project ID or title; null to clear"`
	ToBeDeletedAt Optional[time.Time] `json:"to_be_deleted_at,omitzero" change:"always" doc:"when to delete the instance, e.g. 2026-01-31T12:00:00Z; null for never"`
	Keep          *bool               `json:"keep,omitempty" change:"always" doc:"exempt the job from the workspace's retention period"`
	Resources     ResourceRequest     `json:"resources,omitzero" change:"start" doc:"new resources; omitted fields are unchanged. Storage can't be smaller than the current volume"`
	After         *[]Dependency       `json:"after,omitempty" change:"always" doc:"new list of jobs to wait for (also applies to a pending run); an empty list removes all dependencies"`
	Budget        Optional[int64]     `json:"budget_micro_usd,omitzero" change:"always" doc:"for an array, the max total cost of all tasks; null for no budget"`
	MaxParallel   *int                `json:"max_parallel,omitempty" change:"always" minimum:"0" writeOnly:"true" doc:"for an array, the max concurrent tasks (the number after % in its indexes); 0 for no limit. Running tasks aren't stopped"`
	WebUsers      *[]string           `json:"web_users,omitempty" change:"always" doc:"replaces the members who can open the web apps; an empty list clears them"`
	PortAccess    map[string]string   `json:"port_access,omitempty" change:"start" writeOnly:"true" doc:"access level for each existing port, keyed by port name or number: owner or public (no login required)"`
	Spec
	PolicyRequest
}

// ChangeableOptions has the options with the struct tag "change", so that answers show what an UpdateInstanceRequest can set.
type ChangeableOptions Spec

// Changeable returns the options that can change, without the options that are 0 or empty.
func (s *RunSpec) Changeable() *ChangeableOptions {
	shown := &ChangeableOptions{StopGrace: new(s.StopGrace)} // an absent grace time would mean the default, not 0
	from := reflect.ValueOf(s).Elem()
	to := reflect.ValueOf(shown).Elem()
	for i, o := range layerTypes[from.Type()] {
		// The tag see:"members" marks the options that all members of the workspace may read.
		if o.change == "" || o.see != "members" || from.Field(i).IsZero() {
			continue
		}
		field := to.Field(i)
		if field.Type() != from.Field(i).Type() { // Spec has a pointer where RunSpec has a number
			field.Set(reflect.New(field.Type().Elem()))
			field = field.Elem()
		}
		field.Set(from.Field(i))
	}
	return shown
}

// InstanceField is a field of an UpdateInstanceRequest.
type InstanceField struct {
	Name       string // in JSON
	Flag       string // of an option; empty for other fields
	CanChange  bool
	NeedsStart bool // an active run keeps the old value
}

// InstanceFields are the fields of an UpdateInstanceRequest, including all options.
var InstanceFields = func() (fields []InstanceField) {
	for _, layer := range []any{UpdateInstanceRequest{}, Spec{}, PolicyRequest{}} {
		for _, o := range readTags(layer)[reflect.TypeOf(layer)] {
			if o.Name != "" { // embedded structs have no name
				fields = append(fields, InstanceField{o.Name, o.Flag, o.change != "", o.change == "start"})
			}
		}
	}
	return fields
}()

// ChangedFields returns the fields of InstanceFields in which two versions of an instance differ.
func (i *Instance) ChangedFields(next *Instance) (changed []InstanceField) {
	differs := map[string]bool{
		"name":             i.Name != next.Name,
		"description":      i.Description != next.Description,
		"project":          i.Project != next.Project,
		"to_be_deleted_at": !i.ToBeDeletedAt.Equal(next.ToBeDeletedAt),
		"resources":        i.Resources != next.Resources,
		"keep":             i.Keep != next.Keep,
		"budget_micro_usd": !reflect.DeepEqual(i.Budget, next.Budget),
		"web_users":        !slices.Equal(i.WebUsers, next.WebUsers),
		"max_parallel":     i.JobArray.MaxParallel() != next.JobArray.MaxParallel(),
	}

	for _, pair := range [][2]any{{i.Spec, next.Spec}, {i.Policies, next.Policies}} {
		have := reflect.ValueOf(pair[0])
		want := reflect.ValueOf(pair[1])
		for at, o := range layerTypes[have.Type()] {
			a := have.Field(at)
			b := want.Field(at)
			differs[o.Name] = (!isUnset(a) || !isUnset(b)) && !reflect.DeepEqual(a.Interface(), b.Interface())
		}
	}

	if differs["ports"] && equalExceptAccess(i.Spec.Ports, next.Spec.Ports) {
		differs["ports"], differs["port_access"] = false, true
	}

	for _, field := range InstanceFields {
		if differs[field.Name] {
			changed = append(changed, field)
		}
	}
	return changed
}

// RenderChange checks the environment and the secrets that a request sets for the instance, and returns the options in
// the form of a RunSpec.
func (i *Instance) RenderChange(requested Spec) (Spec, error) {
	if err := (&Spec{Env: requested.Env, Secrets: requested.Secrets}).validateRequest(); err != nil {
		return requested, err
	}

	secrets := map[string]Secret{}
	for name := range i.Secrets {
		secrets[name] = Secret{}
	}

	requested.Env = slices.Clone(requested.Env)
	for at, e := range requested.Env {
		requested.Env[at].Value = escapeForNode(e.Value, secrets) // in a request, ${name} is literal
	}
	return requested, nil
}

// CopyChangeable copies the options that can change. Without withStart, the options that need a start stay.
func (s *RunSpec) CopyChangeable(from *RunSpec, withStart bool) {
	source := reflect.ValueOf(from).Elem()
	target := reflect.ValueOf(s).Elem()
	for at, o := range layerTypes[source.Type()] {
		if o.change == "always" || o.change != "" && withStart {
			target.Field(at).Set(source.Field(at))
		}
	}
	if withStart {
		s.Ports = from.Ports // they differ at most in Publish
	}
}

// WithSettingsOf returns a copy of the run with the present settings of its instance. A pending run gets all settings, an
// active run gets the settings that need no start, and a stopping run gets only the setting that says who may open its
// web pages.
func (r *Run) WithSettingsOf(i *Instance) *Run {
	n := *r
	pending := r.Phase == PhasePending
	if r.Desired == RunDesiredStopped || r.Phase == PhaseStopping {
		n.Spec.WebAccess = i.Spec.WebAccess
		return &n
	}

	n.Spec.CopyChangeable(&i.Spec, pending)
	n.Priority = i.Priority
	n.Preemptible = i.Preemptible
	if pending {
		n.Resources = i.Resources
		n.Project = i.Project
		n.InheritsOnFault = false
	}
	return &n
}

// ChangesSince returns the settings in which the instance differs from its active run. failoverAfter is the value
// with which the run was placed.
func (i *Instance) ChangesSince(run *Run, failoverAfter int) []Change {
	started := *i
	started.Spec.CopyChangeable(&run.Spec, true)
	// The run has its OnFault from the workspace, so the instance had no value of its own at the start.
	if run.InheritsOnFault {
		started.Spec.OnFault = ""
	}

	started.Resources = *run.RequestedResources()
	started.Project = run.Project
	started.Priority = run.Priority
	started.Preemptible = run.Preemptible
	started.FailoverAfter = failoverAfter
	started.Spec.Ports = i.Spec.Ports
	return append(started.ChangesTo(i), portAccessChanges(&run.Spec, &i.Spec)...)
}

// ResourcesInUse returns the resources of the active run of an instance from the API, or else the resources of the
// next run.
func (i *Instance) ResourcesInUse() *Resources {
	if i.LatestRun != nil && i.LatestRun.Phase.IsActive() {
		return &i.LatestRun.Resources
	}
	return i.Resources.Known()
}
