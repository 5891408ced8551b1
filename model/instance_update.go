package model

import (
	"reflect"
	"slices"
	"time"
)

// UpdateInstanceRequest changes an instance. Omitted fields are left unchanged.
//
// Options in Spec and PolicyRequest can only be set if they have a "change" struct tag. With change:"always", an active
// run gets the new value immediately. With change:"start", only the next run does. The functions in this file find
// those tags in layerTypes, which holds the parsed tags of each options struct in field order.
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
	PortAccess    map[string]string   `json:"port_access,omitempty" change:"always" writeOnly:"true" doc:"access level for each existing port, keyed by port name or number: owner or public (no login required). A port that was private when the run started opens at the next start"`
	Spec
	PolicyRequest
}

// ChangeableOptions holds the options that have a "change" struct tag. Responses use it to show the current values of
// what an UpdateInstanceRequest can set.
type ChangeableOptions Spec

// Changeable returns the options that can be changed and that every workspace member is allowed to see. Options that
// are zero or empty are left out.
func (s *RunSpec) Changeable() *ChangeableOptions {
	// Always include StopGrace, because leaving it out would imply the default rather than 0.
	shown := &ChangeableOptions{StopGrace: new(s.StopGrace)}

	// RunSpec and ChangeableOptions are both defined from Options, so a field has the same index in both.
	source := reflect.ValueOf(s).Elem()
	target := reflect.ValueOf(shown).Elem()
	for i, option := range layerTypes[source.Type()] {
		value := source.Field(i)
		canChange := option.change != ""
		visibleToMembers := option.see == "members"
		if !canChange || !visibleToMembers || value.IsZero() {
			continue
		}

		field := target.Field(i)
		if field.Type() != value.Type() {
			// ChangeableOptions has a pointer where RunSpec has a number, so allocate the number first.
			field.Set(reflect.New(field.Type().Elem()))
			field = field.Elem()
		}
		field.Set(value)
	}
	return shown
}

// InstanceField describes a field of an UpdateInstanceRequest.
type InstanceField struct {
	Name       string // JSON name
	Flag       string // command-line flag, if the field is an option
	CanChange  bool
	NeedsStart bool // an active run keeps the old value
}

// InstanceFields lists the fields of an UpdateInstanceRequest, including all options.
var InstanceFields = listInstanceFields()

func listInstanceFields() (fields []InstanceField) {
	// The request's own fields come first, followed by those of the two structs that it embeds.
	for _, part := range []any{UpdateInstanceRequest{}, Spec{}, PolicyRequest{}} {
		for _, option := range optionsOfType(reflect.TypeOf(part)) {
			isEmbedded := option.Name == ""
			if isEmbedded {
				continue
			}
			fields = append(fields, InstanceField{
				Name:       option.Name,
				Flag:       option.Flag,
				CanChange:  option.change != "",
				NeedsStart: option.change == "start",
			})
		}
	}
	return fields
}

// ChangedFields returns the InstanceFields that differ between two versions of an instance.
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

	// Compare the options in the spec and policies. All unset values, such as nil and empty lists, count as equal.
	for _, pair := range [][2]any{{i.Spec, next.Spec}, {i.Policies, next.Policies}} {
		current := reflect.ValueOf(pair[0])
		updated := reflect.ValueOf(pair[1])
		for at, o := range layerTypes[current.Type()] {
			before := current.Field(at)
			after := updated.Field(at)
			bothUnset := isUnset(before) && isUnset(after)
			differs[o.Name] = !bothUnset && !reflect.DeepEqual(before.Interface(), after.Interface())
		}
	}

	// If the ports differ only in who can reach them, report that as port_access instead of ports.
	if differs["ports"] && equalExceptAccess(i.Spec.Ports, next.Spec.Ports) {
		differs["ports"] = false
		differs["port_access"] = true
	}

	for _, field := range InstanceFields {
		if differs[field.Name] {
			changed = append(changed, field)
		}
	}
	return changed
}

// EscapeChange validates the environment and secrets in an update request, and returns the options with the
// environment escaped.
//
// When a container starts, its node replaces ${name} in the environment if the instance has a secret variable with that
// name. Text from a request is meant literally, so EscapeChange turns such a reference into $${name}.
func (i *Instance) EscapeChange(requested Spec) (Spec, error) {
	envAndSecrets := Spec{Env: requested.Env, Secrets: requested.Secrets}
	if err := envAndSecrets.validateRequest(); err != nil {
		return requested, err
	}

	// Escaping only needs the names of the instance's secret variables, not their values.
	secrets := map[string]Secret{}
	for name := range i.Secrets {
		secrets[name] = Secret{}
	}

	requested.Env = slices.Clone(requested.Env)
	for at, e := range requested.Env {
		requested.Env[at].Value = escapeForNode(e.Value, secrets)
	}
	return requested, nil
}

// CopyChangeable copies the changeable options from another spec. Options that only take effect on the next start are
// copied only if includeNextStart is set.
func (s *RunSpec) CopyChangeable(from *RunSpec, includeNextStart bool) {
	source := reflect.ValueOf(from).Elem()
	target := reflect.ValueOf(s).Elem()
	for at, o := range layerTypes[source.Type()] {
		if o.change == "always" || (includeNextStart && o.change != "") {
			target.Field(at).Set(source.Field(at))
		}
	}

	if includeNextStart {
		s.Ports = from.Ports // Ports has no "change" tag, but PortAccess can change each port's Publish field.
	}
}

// WithSettingsOf returns a copy of the run with its instance's current settings. A pending run gets all of them, an
// active run gets those that don't require a restart, and a stopping run only gets WebAccess.
func (r *Run) WithSettingsOf(i *Instance) *Run {
	updated := *r
	if r.Desired == RunDesiredStopped || r.Phase == PhaseStopping {
		updated.Spec.WebAccess = i.Spec.WebAccess
		return &updated
	}

	pending := r.Phase == PhasePending
	updated.Spec.CopyChangeable(&i.Spec, pending)
	updated.Priority = i.Priority
	updated.Preemptible = i.Preemptible
	if pending {
		updated.AddSetupMode(i)
		updated.Resources = i.Resources
		updated.Project = i.Project
		updated.InheritsOnFault = false // Spec.OnFault now holds the instance's value, not the workspace's.
	}
	return &updated
}

// AsStartedIn returns a copy of the instance with the changeable settings that one of its runs had.
func (i *Instance) AsStartedIn(run *Run) *Instance {
	started := *i
	started.Spec.CopyChangeable(&run.Spec, true) // includes the options that need a restart
	if len(run.Spec.Env) == 0 && run.Phase.IsTerminal() {
		started.Spec.Env = i.Spec.Env // the run may have dropped its copy (see EnvChanges)
	}
	if run.InheritsOnFault {
		// The run got OnFault from the workspace, so the instance had no value of its own.
		started.Spec.OnFault = ""
	}

	started.Resources = *run.RequestedResources()
	started.Project = run.Project
	started.Priority = run.Priority
	started.Preemptible = run.Preemptible
	return &started
}

// ChangesSince returns the settings that have changed since the instance's latest run started. failoverAfter is the
// FailoverAfter policy that the run started with, which a Run doesn't record.
func (i *Instance) ChangesSince(run *Run, failoverAfter int) []Change {
	started := i.AsStartedIn(run)
	started.FailoverAfter = failoverAfter

	// Hide any port changes from ChangesTo. Only opening a port has to wait for the next start.
	started.Spec.Ports = i.Spec.Ports
	return append(started.ChangesTo(i), portsToOpen(&run.Spec, &i.Spec)...)
}

// ResourcesInUse returns the resources of the instance's active run, or of its next run if none is active. The instance
// must come from the API, which fills in LatestRun.
func (i *Instance) ResourcesInUse() *Resources {
	if i.LatestRun != nil && i.LatestRun.Phase.IsActive() {
		return &i.LatestRun.Resources
	}
	return i.Resources.Known()
}
