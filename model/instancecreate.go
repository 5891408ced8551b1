package model

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// CreateInstanceRequest creates an instance, or a gang (jobs that start together). Options that the request doesn't set
// come from the template. In lists, an item replaces the template's item with the same name.
type CreateInstanceRequest struct {
	Workspace   string         `json:"workspace,omitempty" doc:"id or slug"` // empty means the workspace of the client, then the default workspace
	Project     string         `json:"project,omitempty" doc:"id or title"`
	Name        string         `json:"name" required:"true" doc:"a DNS label of at most 60 characters, unique among your instances in the workspace; your ended job with this name is renamed to NAME-v1, NAME-v2, …"`
	Description string         `json:"description,omitempty"`
	Template    TemplateChoice `json:"template" required:"true"`
	Spec
	PolicyRequest
	Resources     ResourceRequest `json:"resources,omitzero" doc:"absent fields come from the template"`
	Volume        string          `json:"volume,omitempty" doc:"id of a detached volume of the workspace that the instance continues to use, or of a backup that it starts from"`
	Pull          bool            `json:"pull,omitempty" doc:"with volume: use the current image of the name; default: the one that the volume was last used with"`
	ToBeDeletedAt time.Time       `json:"to_be_deleted_at,omitzero" doc:"such as 2026-01-31T12:00:00Z, with any offset; default: never"`
	Kind          RunKind         `json:"kind,omitempty" enum:"interactive,job" doc:"default: that of the template. The policies, the probe and the idle timeout of the template are only for its own kind"`
	Start         *bool           `json:"start,omitempty" doc:"default: true"`
	DryRun        bool            `json:"dry_run,omitempty" doc:"create nothing: the answer is the refusal that the request would get, or has a plan that says what would run, where, and at which price"`
	Replaces      string          `json:"replaces,omitempty" doc:"with dry_run: id of an instance that you would delete first; the plan has the differences to it, and limits aren't checked"`
	SkipsRegistry bool            `json:"skip_registry,omitempty" doc:"with dry_run: don't look for the image; for a form that asks after each change"`
	LocalFolder   LocalFolder     `json:"local_folder,omitzero" doc:"folder on the machine of the caller to which the instance belongs; berth up sets it"`
	After         []Dependency    `json:"after,omitempty" doc:"jobs to wait for, at most 64. The request is refused if the instance could never start"`
	WebUsers      []string        `json:"web_users,omitempty" doc:"members of the workspace who can open the web apps, besides the users that web_access allows"`
	Ranks         int             `json:"gang_size,omitempty" minimum:"0" maximum:"64" doc:"creates this number of jobs (name-0, name-1, …) that start and end together; the answer is the first job; 0: a single job"`
	HasLauncher   bool            `json:"launcher,omitempty" doc:"with gang_size: only the first job runs the command, such as mpirun; the other jobs serve SSH, and end with the first job"`
	JobArray      *ArraySpec      `json:"job_array,omitempty" doc:"creates an array: many similar jobs (name_0, name_1, …). {index} and the names of the sweep are replaced in the command and the environment"`
	Budget        *int64          `json:"budget_micro_usd,omitempty" doc:"of an array: the most that all jobs together may cost"`
}

// TemplateChoice names a template and the values of its variables, including secrets in plain
// text.
type TemplateChoice struct {
	Name      string            `json:"name" required:"true"`
	Variables map[string]string `json:"variables,omitempty"`
}

// InstancePlan is the answer to a request with DryRun.
type InstancePlan struct {
	Spec      RunSpec   `json:"spec" doc:"the options of all layers together"`
	Placement Placement `json:"placement"`
	Changes   []Change  `json:"changes,omitempty" doc:"differences to the instance that the request replaces"`
}

// Render overrides the options of the template with the request, and replaces the template's variables by their values.
// A variable needs no value if the request overrides all texts that use the variable. public and secrets have the values
// of the plain and of the secret variables.
func (r *CreateInstanceRequest) Render(t *Template, random func() string) (spec RunSpec, public map[string]string, secrets map[string]Secret, err error) {
	if err := r.validateRequest(); err != nil {
		return spec, nil, nil, err
	}
	// In a request, ${name} is literal.
	requested := r.mapTexts(func(_, text string, _ bool) string { return escape(text) })
	values := map[string]string{}
	maps.Copy(values, r.Template.Variables)
	// If the template's image is a variable such as ${image}, the requested image becomes its value. So the variable's
	// list of allowed values also applies to the request.
	if r.Image != "" && isVariable(t.Image) {
		name := placeholderNames(t.Image)[0]
		if other := values[name]; other != "" && other != r.Image {
			return spec, nil, nil, InvalidField("image", "is given twice: %s, and %s as variable %q of template %s; leave one out", r.Image, other, name, t.Name)
		}
		requested.Image, values[name] = "", r.Image
	}
	merged := *t
	merged.Probe = t.probeWithPortName()
	Overlay(&merged.Spec, &requested)
	before, now := t.variableUses(), merged.variableUses()
	isNoLongerUsed := func(v Variable) bool {
		isUse := func(use variableUse) bool { return use.name == v.Name }
		return slices.ContainsFunc(before, isUse) && !slices.ContainsFunc(now, isUse)
	}
	return merged.withOptionalVariables(isNoLongerUsed).Render(values, random)
}

// isVariable reports whether a text is only a variable, such as "${image}".
func isVariable(text string) bool {
	names := placeholderNames(text)
	return len(names) == 1 && text == "${"+names[0]+"}"
}

// validateRequest checks the rules that apply to requests but not to templates. RunSpec.Validate checks the other
// rules after rendering.
func (s *Spec) validateRequest() error {
	if err := cmp.Or(s.checkLayer("request"), validateEnvTexts(s.Env),
		validateRequestPorts(s.Ports), validateCount("secrets", len(s.Secrets), MaxSecretsPerSpec)); err != nil {
		return err
	}
	for _, v := range s.Env {
		if hasSecretFor(s.Secrets, v.Name) {
			return InvalidField("secrets", "%s is set twice, as a variable and by a secret: leave one out", v.Name)
		}
		if err := ValidateEnvName("env", v.Name); err != nil {
			return err
		}
	}
	return nil
}
