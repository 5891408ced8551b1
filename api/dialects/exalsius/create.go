package exalsius

import (
	"context"
	"strconv"
	"time"

	"berth/api"
	"berth/api/native"
	"berth/model"
)

// New is the body of a request to create an exalsius workspace, which is an instance in berth.
type New struct {
	Name          string   `json:"name" required:"true" doc:"DNS label (max 60 characters)"`
	ClusterID     string   `json:"cluster_id" required:"true" format:"uuid"`
	Template      Template `json:"template" required:"true"`
	Resources     Hardware `json:"resources" required:"true" doc:"resources to request; omitted fields use the template's defaults"`
	Namespace     string   `json:"namespace,omitempty" doc:"ignored; berth has no namespaces"`
	Description   string   `json:"description,omitempty"`
	ToBeDeletedAt string   `json:"to_be_deleted_at,omitempty" doc:"RFC 3339 timestamp, including the time zone"`
	StoragePolicy string   `json:"storage_policy,omitempty" doc:"berth extension: what happens to the volume on deletion (retain, delete or retain:<days>)"`
}

// workspaceHeader selects the berth workspace (a team's space, not an exalsius workspace) to create the instance in.
const workspaceHeader = "X-Berth-Workspace"

type createInput struct {
	api.WorkspaceChoice
	Body New
}

// createWorkspace creates and starts an instance, and responds with its ID.
func createWorkspace(ctx context.Context, v *api.View, in *createInput) (*named, error) {
	if !isCluster(v, in.Body.ClusterID) {
		return nil, model.InvalidField("cluster_id",
			"cluster %q not found. To get the cluster ID: GET /v1/clusters", in.Body.ClusterID)
	}

	// Check that the berth workspace exists.
	_, err := in.Find(v)
	if model.CodeOf(err) == model.CodeNotFound {
		// The exalsius specification doesn't allow a 404 for this operation.
		return nil, model.InvalidField(workspaceHeader, "%s", api.ProblemOf(err).Detail)
	}
	if err != nil {
		return nil, err
	}

	request, err := in.Body.request()
	if err != nil {
		return nil, err
	}
	if err := resolveAlias(v, &request.Template); err != nil {
		return nil, err
	}

	// Ports can be published only if the cluster allows access without berth's login.
	if !v.Cluster().RequiresLogin {
		request.Ports = webAppsWithLogin(v.Template(request.Template.Name))
	}
	return idResponse(native.CreateInstance(ctx, v, in.Workspace, request))
}

// webAppsWithLogin returns the ports to publish on the host: those of the template's web apps that check a secret
// themselves, such as Jupyter's token. exalsius clients connect directly to a host port, bypassing berth's login.
func webAppsWithLogin(t *model.Template) (ports []model.Port) {
	if t == nil {
		return nil // CreateInstance will reject the request
	}

	for i := range t.Ports {
		if t.HasSecretPath(&t.Ports[i]) {
			ports = append(ports, model.Port{Name: t.Ports[i].Name, Publish: true})
		}
	}
	return ports
}

// request converts the body to a native API request.
func (b *New) request() (*model.CreateInstanceRequest, error) {
	// In the native API, 0 CPUs or 0 memory means "a share of the node in proportion to the requested GPUs". Reject it,
	// because an exalsius client that sends 0 wouldn't expect to pay for that much.
	if cores := b.Resources.CPUCores; cores != nil && *cores == 0 {
		return nil, model.InvalidField("resources.cpu_cores", "must be at least 1 if set")
	}
	if memory := b.Resources.MemoryGB; memory != nil && *memory == 0 {
		return nil, model.InvalidField("resources.memory_gb", "must be at least 1 if set")
	}

	req := &model.CreateInstanceRequest{
		Name:          b.Name,
		Description:   b.Description,
		PolicyRequest: model.PolicyRequest{StoragePolicy: b.StoragePolicy},
		Resources:     b.Resources.request(),
		Template:      model.TemplateChoice{Name: b.Template.Name, Variables: map[string]string{}},
	}

	for name, value := range b.Template.Variables {
		if value == nil {
			continue
		}
		text, err := variableText(name, value)
		if err != nil {
			return nil, err
		}
		req.Template.Variables[name] = text
	}

	if b.ToBeDeletedAt != "" {
		at, err := parseDeletionTime(b.ToBeDeletedAt)
		if err != nil {
			return nil, err
		}
		req.ToBeDeletedAt = at
	}
	return req, nil
}

// parseDeletionTime requires a time zone. The Python client sends datetime.now() as local time without one, and
// guessing UTC would delete the instances of users west of Greenwich hours early.
func parseDeletionTime(text string) (time.Time, error) {
	const field = "to_be_deleted_at"
	if _, err := time.Parse("2006-01-02T15:04:05", text); err == nil {
		return time.Time{}, model.InvalidField(field, "must have a time zone (got %.60q)", text).
			Advise("In Python, use datetime.now(timezone.utc) instead of datetime.now()")
	}
	return model.ParseTime(field, text)
}

// variableText converts a template variable's value to a string. It accepts several JSON types, because the
// exalsius specification doesn't say which type variables have.
func variableText(name string, value any) (string, error) {
	switch v := value.(type) {
	case string:
		return v, nil
	case bool:
		return strconv.FormatBool(v), nil
	case float64:
		return api.FormatNumber(v), nil
	}
	return "", model.InvalidField("template.variables."+name, "must be a string, number or boolean")
}
