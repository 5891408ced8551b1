package model

import (
	"maps"
	"slices"
	"time"

	"berth/internal/message"
	"berth/model/setupcache"
)

// CreateInstanceRequest creates an instance (a notebook, a service or a job) from a template. Options that the request
// doesn't set come from the template. An item in a list replaces the template's item of the same name.
type CreateInstanceRequest struct {
	// Workspace defaults to the client's workspace, or else to the default workspace.
	Workspace   string         `json:"workspace,omitempty" doc:"workspace ID or slug"`
	Project     string         `json:"project,omitempty" doc:"project ID or title"`
	Name        string         `json:"name" required:"true" doc:"DNS label of up to 60 characters, unique among your instances in the workspace (for jobs, per local_folder.scope). If one of your finished jobs has this name, the old job is renamed to NAME-v1, NAME-v2, …"`
	Description string         `json:"description,omitempty"`
	Template    TemplateChoice `json:"template" required:"true"`
	Spec
	PolicyRequest
	Resources     ResourceRequest `json:"resources,omitzero" doc:"requested resources; omitted fields come from the template"`
	Volume        string          `json:"volume,omitempty" doc:"ID of a detached volume in the workspace to reuse, or of a backup to start from"`
	Pull          bool            `json:"pull,omitempty" doc:"when reusing a volume, use the latest version of the image instead of the version last used with that volume"`
	ToBeDeletedAt time.Time       `json:"to_be_deleted_at,omitzero" doc:"when to delete the instance, e.g. 2026-01-31T12:00:00Z (default: never)"`
	Kind          RunKind         `json:"kind,omitempty" enum:"interactive,job" doc:"instance kind (default: the template's). Choosing a different kind ignores the template's policies, probe and idle timeout"`
	Start         *bool           `json:"start,omitempty" doc:"whether to start the instance (default: true)"`
	DryRun        bool            `json:"dry_run,omitempty" doc:"don't create anything; return the error the request would get, or a plan showing what would run, where and at what price"`
	Replaces      string          `json:"replaces,omitempty" doc:"with dry_run, ID of the instance that this one would replace; the plan lists the differences, and limits are checked as if that instance had stopped"`
	SkipsRegistry bool            `json:"skip_registry,omitempty" doc:"with dry_run, skip the image lookup; useful for forms that validate on every change"`
	LocalFolder   LocalFolder     `json:"local_folder,omitzero" doc:"directory on the caller's machine to link to the instance; set by berth up"`
	Overrides     *Overrides      `json:"overrides,omitempty" doc:"the settings of this request that berth up --recreate should keep (default: all); ignored for jobs"`
	After         []Dependency    `json:"after,omitempty" doc:"jobs to wait for (max 64). The request is rejected if a dependency can never be met"`
	WebUsers      []string        `json:"web_users,omitempty" doc:"workspace members who can open the web apps, in addition to those allowed by web_access"`
	Ranks         int             `json:"gang_size,omitempty" minimum:"0" maximum:"64" doc:"create a gang with this many ranks (name-0, name-1, …) that start and stop together; with job_array, each task is a gang"`
	HasLauncher   bool            `json:"launcher,omitempty" doc:"with gang_size, run the command (e.g. mpirun) only on rank 0; the other ranks run an SSH server and exit with rank 0"`
	JobArray      *ArraySpec      `json:"job_array,omitempty" doc:"create an array of similar tasks (name_0, name_1, …). {index} and sweep parameters are substituted in the command and environment"`
	Budget        *int64          `json:"budget_micro_usd,omitempty" doc:"max total cost of the job, across all tasks, ranks and attempts"`

	Incremental *IncrementalSetup `json:"incremental,omitempty" doc:"for a setup job whose commands are safe to run again on their own result"`
}

// TemplateChoice names a template and the values of its variables, including secrets in plaintext.
type TemplateChoice struct {
	Name      string            `json:"name" required:"true"`
	Variables map[string]string `json:"variables,omitempty"`
}

// InstancePlan is the response to a request with DryRun set.
type InstancePlan struct {
	Spec      RunSpec   `json:"spec" doc:"effective options after merging the template and the request"`
	Placement Placement `json:"placement"`
	Changes   []Change  `json:"changes,omitempty" doc:"differences from the instance being replaced"`

	SetupKey     string                   `json:"setup_key,omitempty" doc:"for a setup job: checksum of its settings"`
	CachedSetups []setupcache.CachedSetup `json:"cached_setups,omitempty" doc:"for a setup job: images of earlier setups with the same settings, newest first"`
	SetupRefusal message.Text             `json:"setup_refusal,omitzero" doc:"for a setup job: why its node can't save any image"`
	SetupWarning message.Text             `json:"setup_warning,omitzero" doc:"for a setup job: why its node may not be able to save a large image"`
}

// Render applies the request's options on top of the template's, and substitutes values for the template's variables.
// It returns the final spec and the values of the plain (public) and secret variables. random generates the values of
// secrets that the template asks berth to choose.
func (r *CreateInstanceRequest) Render(
	t *Template, random func() string,
) (spec RunSpec, public map[string]string, secrets map[string]Secret, err error) {
	if err := r.validateRequest(); err != nil {
		return spec, nil, nil, err
	}

	// Only templates can refer to variables, so escape any ${name} in the request to keep it literal.
	requested := r.mapTexts(func(_, text string, _ bool) string { return escape(text) })
	values := map[string]string{}
	maps.Copy(values, r.Template.Variables)

	// If the template's image is a variable such as ${image}, the requested image becomes its value. That way, the
	// variable's list of allowed values also applies to the request.
	if r.Image != "" && isVariable(t.Image) {
		name := placeholderNames(t.Image)[0]
		if variableImage := values[name]; variableImage != "" && variableImage != r.Image {
			return spec, nil, nil, InvalidField("image", "%s conflicts with %s, set by variable %q of template %s",
				r.Image, variableImage, name, t.Name).
				Advise("Specify only one of them")
		}
		requested.Image = ""
		values[name] = r.Image
	}

	merged := *t
	merged.Probe = t.probeWithPortName()
	Overlay(&merged.Spec, &requested)

	// A variable doesn't need a value if the request overrides every option that used it.
	usesBefore := t.variableUses()
	usesAfter := merged.variableUses()
	noLongerUsed := func(v Variable) bool {
		isUse := func(use variableUse) bool { return use.name == v.Name }
		return slices.ContainsFunc(usesBefore, isUse) && !slices.ContainsFunc(usesAfter, isUse)
	}
	return merged.withOptionalVariables(noLongerUsed).Render(values, random)
}

// isVariable reports whether text consists of a single variable, such as "${image}".
func isVariable(text string) bool {
	names := placeholderNames(text)
	return len(names) == 1 && text == "${"+names[0]+"}"
}

// validateRequest checks the rules that apply to requests but not to templates. RunSpec.Validate checks the other
// rules after rendering.
func (s *Spec) validateRequest() error {
	if err := s.checkLayer("request"); err != nil {
		return err
	}
	if err := validateEnvTexts(s.Env); err != nil {
		return err
	}
	if err := validateRequestPorts(s.Ports); err != nil {
		return err
	}
	if err := validateCount("secrets", len(s.Secrets), MaxSecretsPerSpec); err != nil {
		return err
	}

	for _, v := range s.Env {
		if hasSecretFor(s.Secrets, v.Name) {
			return InvalidField("secrets", "%s is set by both an environment variable and a secret", v.Name)
		}
		if err := ValidateEnvName("env", v.Name); err != nil {
			return err
		}
	}
	return nil
}
