package model

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	"berth/internal/words"
	"berth/model/process"
)

// UpdateInstanceRequest changes the fields of an instance that are present. Of the options in Spec and PolicyRequest,
// only the options with the struct tag "change" are allowed.
type UpdateInstanceRequest struct {
	Name          *string             `json:"name,omitempty" change:"always" doc:"a DNS label of at most 60 characters, unique in its workspace"`
	Description   Optional[string]    `json:"description,omitzero" change:"always" doc:"null removes the description"`
	Project       Optional[string]    `json:"project,omitzero" change:"start" doc:"id or title; null: none"`
	ToBeDeletedAt Optional[time.Time] `json:"to_be_deleted_at,omitzero" change:"always" doc:"such as 2026-01-31T12:00:00Z, with any offset; null: never"`
	Keep          *bool               `json:"keep,omitempty" change:"always" doc:"the job isn't deleted at the end of the workspace's retention"`
	Resources     ResourceRequest     `json:"resources,omitzero" change:"start" doc:"absent fields stay; the storage can't be smaller than the volume"`
	After         *[]Dependency       `json:"after,omitempty" change:"always" doc:"replaces the jobs to wait for, also for a pending run; an empty list removes all"`
	Budget        Optional[int64]     `json:"budget_micro_usd,omitzero" change:"always" doc:"of an array: the most that all members together may cost; null: no budget"`
	Visitors      *[]string           `json:"visitors,omitempty" change:"always" doc:"replaces the members who may open the pages of the instance; an empty list removes all"`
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
		"name": i.Name != next.Name, "description": i.Description != next.Description, "project": i.Project != next.Project,
		"to_be_deleted_at": !i.ToBeDeletedAt.Equal(next.ToBeDeletedAt), "resources": i.Resources != next.Resources, "keep": i.Keep != next.Keep,
		"budget_micro_usd": !reflect.DeepEqual(i.Budget, next.Budget), "visitors": !slices.Equal(i.Visitors, next.Visitors),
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
		return InvalidField("idle_warn_seconds", "%s isn't less than the idle timeout of %s", words.Seconds(*requested.IdleWarn), words.Seconds(s.IdleTimeout))
	}
	return nil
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
	source, target := reflect.ValueOf(from).Elem(), reflect.ValueOf(s).Elem()
	for at, o := range layerTypes[source.Type()] {
		if o.change == "always" || o.change != "" && withStart {
			target.Field(at).Set(source.Field(at))
		}
	}
}

// WithSettingsOf returns a copy of the run with the present settings of its instance. A pending run gets all settings,
// an active run gets the settings that need no start, and a stopping run gets only the access to its pages.
func (r *Run) WithSettingsOf(i *Instance) *Run {
	n, isPending := *r, r.Phase == PhasePending
	if r.Desired == RunDesiredStopped || r.Phase == PhaseStopping {
		n.Spec.Page = i.Spec.Page
		return &n
	}
	n.Spec.CopyChangeable(&i.Spec, isPending)
	n.Priority, n.Preemptible = i.Priority, i.Preemptible
	if isPending {
		n.Resources, n.Project, n.InheritsOnFault = i.Resources, i.Project, false
	}
	return &n
}

// InheritOnFault gives a run without an own fault policy the policy of its workspace.
func (r *Run) InheritOnFault(w *Workspace) {
	if r.InheritsOnFault || r.Spec.OnFault == "" {
		r.Spec.OnFault, r.InheritsOnFault = w.OnFault, w.OnFault != ""
	}
}

// ChangesSince returns the settings in which the instance differs from its active run. failoverAfter is the value
// with which the run was placed.
func (i *Instance) ChangesSince(run *Run, failoverAfter int) []Change {
	started := *i
	started.Spec.CopyChangeable(&run.Spec, true)
	if run.InheritsOnFault {
		started.Spec.OnFault = ""
	}
	started.Resources, started.Project = run.Resources, run.Project
	started.Priority, started.Preemptible, started.FailoverAfter = run.Priority, run.Preemptible, failoverAfter
	return started.ChangesTo(i)
}

// ResourcesInUse returns the resources of the active run of an instance from the API, or else the resources of the
// next run.
func (i *Instance) ResourcesInUse() *Resources {
	if i.LatestRun != nil && i.LatestRun.Phase.IsActive() {
		return &i.LatestRun.Resources
	}
	return &i.Resources
}

// IsWithin reports whether a run with the resources r fits wherever a run with the other resources fits.
func (r *Resources) IsWithin(other *Resources) bool {
	return r.GPUCount <= other.GPUCount && r.MilliPerGPU() <= other.MilliPerGPU() && r.GPUMemoryMiB <= other.GPUMemoryMiB &&
		(r.GPUType == "" || r.GPUType == other.GPUType) && (r.GPUVendor == "" || r.GPUVendor == other.GPUVendor) &&
		(r.NodeSelector == "" || r.NodeSelector == other.NodeSelector) &&
		r.CPUMilli <= other.CPUMilli && r.MemoryMiB <= other.MemoryMiB && r.StorageMiB <= other.StorageMiB
}

// Remedy is a larger value for the limit that a run has reached.
type Remedy struct {
	Field   string `json:"field" doc:"in the request that changes the instance, such as resources.memory_mib"`
	Value   int64  `json:"value"`
	Amount  string `json:"amount" doc:"the value for people, such as: 4 GB of memory"`
	Command string `json:"command" doc:"changes the instance and starts it again"`
}

// RemedyFor proposes to double the limit that the latest run has reached, up to the largest value that berth or the node
// allows. The result is nil if the run has reached no limit, or if no larger value is possible.
func (i *Instance) RemedyFor(run *Run, node *NodeFacts) *Remedy {
	var r *Remedy
	var flag string
	double := func(field, name, noun string, had, has, most int64, format func(int64) string) {
		if value := max(has, min(2*had, most)); value > had {
			r, flag = &Remedy{Field: field, Value: value, Amount: words.Amount(field, value) + " " + noun}, "--"+name+" "+format(value)
		}
	}
	had, has := &run.Resources, &i.Resources
	switch reason := run.Reason; {
	case run.Phase != PhaseFailed && run.Shortage() == "":
	case reason == ReasonShmFull && run.Spec.ShmMiB != 0 && run.Spec.ShmMiB < had.MemoryMiB:
		double("shm_mib", "shm-size", "in /dev/shm", run.Spec.ShmMiB, i.Spec.ShmMiB, has.MemoryMiB, formatMiB)
	case reason == ReasonOOM, reason == ReasonChildOOM, reason == ReasonShmFull && run.Spec.ShmMiB == 0:
		double("resources.memory_mib", "memory", "of memory", had.MemoryMiB, has.MemoryMiB, node.MemoryMiB, formatMiB)
	case reason == ReasonStorageFull:
		double("resources.storage_mib", "storage", "of storage", had.StorageMiB, has.StorageMiB, node.StorageMiB, formatMiB)
	case reason == ReasonPidsLimit:
		double("pids_limit", "pids-limit", "processes", run.Spec.MaxPids(had.CPUMilli), i.Spec.PidsLimit, MaxPidsLimit, func(n int64) string { return fmt.Sprint(n) })
	case reason == ReasonMaxDuration && i.Spec.MaxDuration != 0:
		double("max_duration_seconds", "max-duration", "of time", run.Spec.MaxDuration, i.Spec.MaxDuration, LongestMaxDuration, FormatSeconds)
	}
	switch {
	case r == nil:
	case i.Kind == KindJob && run.Phase.IsTerminal():
		r.Command = fmt.Sprintf("berth job submit %s --again %s", i.Name, flag)
	default:
		r.Command = fmt.Sprintf("berth set %s %s && berth restart %s", i.Name, flag, i.Name)
	}
	return r
}

// LongestMaxDuration is the largest max duration, in seconds.
const LongestMaxDuration = 30 * 24 * 60 * 60

// formatMiB returns a size as the value of a flag.
func formatMiB(mib int64) string {
	if mib%1024 == 0 {
		return fmt.Sprintf("%dGiB", mib/1024)
	}
	return fmt.Sprintf("%dMiB", mib)
}

// FormatSeconds returns a duration as the value of a flag, in the largest unit that needs no fraction.
func FormatSeconds(seconds int64) string {
	switch {
	case seconds%3600 == 0:
		return fmt.Sprintf("%dh", seconds/3600)
	case seconds%60 == 0:
		return fmt.Sprintf("%dm", seconds/60)
	}
	return fmt.Sprintf("%ds", seconds)
}

// GiveRequest hands an instance or a detached volume over to another member of the workspace.
type GiveRequest struct {
	To string `json:"to" required:"true" doc:"user who becomes the owner"`
}

// RenderForNewOwner returns the variables, the environment and the secrets that an instance of the template has after a
// hand-over. The public keys of the old owner are left out, and the environment is that of the template alone.
// oldSecrets has the secret variables of the old instance. Secrets get random values, because an empty password may let
// everybody in. The template may have got more variables since the instance was created.
func (t *Template) RenderForNewOwner(old *Instance, oldSecrets map[string]Secret, random func() string) (variables map[string]string, env []process.EnvVar, secrets map[string]Secret) {
	variables, secrets = map[string]string{}, map[string]Secret{}
	for _, v := range t.Variables {
		value, isKnown := old.Template.Variables[v.Name]
		switch {
		case v.Type == VarSecret && (v.Generate || v.Required || v.Default != ""):
			secrets[v.Name] = NewSecret(random())
		case v.Type == VarSecret:
			secrets[v.Name] = NewSecret("")
		case t.isForSSHKey(&v):
			variables[v.Name] = ""
		case isKnown:
			variables[v.Name] = value
		default:
			variables[v.Name] = v.Default
		}
	}
	for name, secret := range oldSecrets {
		if secret.Reveal() != "" {
			secret = NewSecret(random())
		}
		if secrets[name].Reveal() == "" {
			secrets[name] = secret
		}
	}
	for _, e := range t.Env {
		env = append(env, process.EnvVar{Name: e.Name, Value: expandForNode(e.Value, variables, secrets)})
	}
	return variables, env, secrets
}

// isForSSHKey reports whether the value of a variable is a public key, by the type or by the use of the variable.
func (t *Template) isForSSHKey(v *Variable) bool {
	return v.Type == VarPublicKey || slices.ContainsFunc(t.Env, func(e process.EnvVar) bool {
		return e.Name == sshKeyVariable && slices.Contains(placeholderNames(e.Value), v.Name)
	})
}
