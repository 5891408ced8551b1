package exalsius

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"berth/api"
	"berth/model"
)

// New is the body of a request that creates a workspace. In this file, "ours" in a doc tag marks a field that berth
// adds to the published API.
type New struct {
	Name          string   `json:"name" required:"true" doc:"a DNS label of at most 60 characters"`
	ClusterID     string   `json:"cluster_id" required:"true" format:"uuid"`
	Template      Template `json:"template" required:"true"`
	Resources     Hardware `json:"resources" required:"true" doc:"what is absent comes from the template"`
	Namespace     string   `json:"namespace,omitempty" doc:"ignored: there are none here"`
	Description   string   `json:"description,omitempty"`
	ToBeDeletedAt string   `json:"to_be_deleted_at,omitempty" doc:"RFC 3339; without a zone it is UTC"`
	StoragePolicy string   `json:"storage_policy,omitempty" doc:"ours: what becomes of the volume: retain, delete or retain:<days>"`
}

// Template is a template with the values of its variables.
type Template struct {
	Name        string         `json:"name" required:"true"`
	Description string         `json:"description,omitempty"`
	Variables   map[string]any `json:"variables" required:"false" doc:"texts, numbers and truth values"`
}

// Hardware is an amount of hardware that is requested, free or in use. 1 GB is 1024 MiB.
type Hardware struct {
	GPUCount  *int32  `json:"gpu_count,omitempty" minimum:"0" maximum:"64"`
	GPUVendor *string `json:"gpu_vendor,omitempty" doc:"in any case"`
	GPUType   *string `json:"gpu_type,omitempty" doc:"one, or several with | between them"`
	GPUMemory *int32  `json:"gpu_memory,omitempty" minimum:"0" maximum:"16384" doc:"of each GPU at least, in GB"`
	CPUCores  *int32  `json:"cpu_cores,omitempty" minimum:"0" maximum:"1024"`
	MemoryGB  *int32  `json:"memory_gb,omitempty" minimum:"0" maximum:"16384"`
	StorageGB *int32  `json:"storage_gb,omitempty" minimum:"0" maximum:"1048576"`
}

// Workspace is an instance of berth. The published schema allows null in no field.
type Workspace struct {
	ID            string       `json:"id" format:"uuid"`
	Name          string       `json:"name"`
	ClusterID     string       `json:"cluster_id" format:"uuid"`
	Status        model.Status `json:"workspace_status" enum:"PENDING,RUNNING,STOPPED,DELETED,FAILED"`
	Reason        string       `json:"status_reason,omitempty" doc:"ours: such as waiting_for_gpu"`
	Message       string       `json:"status_message,omitempty" doc:"ours: why it is as it is"`
	Template      Template     `json:"template"`
	Owner         string       `json:"owner,omitempty"`
	OwnerName     string       `json:"owner_username,omitempty" doc:"since 1.46"`
	OwnerOrg      string       `json:"owner_org_id,omitempty" doc:"since 1.46: berth's workspace"`
	OwnerOrgName  string       `json:"owner_org_name,omitempty" doc:"since 1.46"`
	OwnerTeams    []string     `json:"owner_teams" doc:"since 1.46; empty"`
	Description   string       `json:"description,omitempty"`
	Access        []Access     `json:"access_information,omitempty" doc:"only while it is RUNNING"`
	Resources     Hardware     `json:"resources"`
	StoragePolicy string       `json:"storage_policy" doc:"ours: what becomes of the volume once this is deleted"`
	CreatedAt     time.Time    `json:"created_at"`
	ToBeDeletedAt time.Time    `json:"to_be_deleted_at,omitzero"`
}

// Access is a port of a workspace. Clients of version 1.34.4 or later read ExternalIPs, older clients read
// ExternalIP.
type Access struct {
	Type        string   `json:"access_type" enum:"NODE_PORT"`
	Description string   `json:"access_description,omitempty" doc:"the page's URL or the command, with the token that it takes; not in lists"`
	Protocol    string   `json:"access_protocol" enum:"HTTP,HTTPS,SSH,TCP" doc:"SSH and TCP only for clients of version 1.34.4 or later: earlier clients reject them"`
	PortName    string   `json:"port_name,omitempty"`
	PortNumber  int      `json:"port_number"`
	ExternalIP  string   `json:"external_ip"`
	ExternalIPs []string `json:"external_ips"`
}

// Caller has the request parameters that tell for which API version a client was made. The clients of exalsius send the
// version in their User-Agent.
type Caller struct {
	API    string `query:"api" doc:"version such as 1.46; absent: 1.23"`
	Header string `header:"X-Exalsius-Api" doc:"the same"`
	Agent  string `header:"User-Agent"`
}

// knowsSSH reports whether the client accepts the protocols SSH and TCP.
func (c *Caller) knowsSSH() bool {
	version := make([]int, 3) // stays 0, an old version, when the text is no version
	text := cmp.Or(c.API, c.Header, strings.TrimPrefix(c.Agent, "OpenAPI-Generator/"))
	_, _ = fmt.Sscanf(text, "%d.%d.%d", &version[0], &version[1], &version[2])
	return slices.Compare(version, []int{1, 34, 4}) >= 0
}

// request converts the body to a request of the native API.
func (b *New) request() (*model.CreateInstanceRequest, error) {
	n := &model.CreateInstanceRequest{
		Name: b.Name, Description: b.Description, PolicyRequest: model.PolicyRequest{StoragePolicy: b.StoragePolicy}, Resources: b.Resources.request(),
		Template: model.TemplateChoice{Name: b.Template.Name, Variables: map[string]string{}},
	}
	for name, value := range b.Template.Variables {
		if value == nil {
			continue
		}
		text, err := variableText(name, value)
		if err != nil {
			return nil, err
		}
		n.Template.Variables[name] = text
	}
	if b.ToBeDeletedAt == "" {
		return n, nil
	}
	at, err := model.ParseTime("to_be_deleted_at", b.ToBeDeletedAt)
	if err != nil {
		// Python's isoformat writes no zone for a naive datetime.
		at, err = model.ParseTime("to_be_deleted_at", b.ToBeDeletedAt+"Z")
	}
	if err != nil {
		return nil, model.InvalidField("to_be_deleted_at", "%.60q is no time such as 2026-01-31T12:00:00Z", b.ToBeDeletedAt)
	}
	n.ToBeDeletedAt = at.UTC()
	return n, nil
}

// variableText accepts several JSON types, since the published document doesn't say which
// type a variable has.
func variableText(name string, value any) (string, error) {
	switch v := value.(type) {
	case string:
		return v, nil
	case bool:
		return strconv.FormatBool(v), nil
	case float64:
		return api.FormatNumber(v), nil
	}
	return "", model.InvalidField("template.variables."+name, "must be a text, a number or a truth value")
}

func (h *Hardware) request() model.ResourceRequest {
	q := model.ResourceRequest{
		GPUVendor: h.GPUVendor, GPUType: h.GPUType,
		GPUMemoryMiB: multiply(h.GPUMemory, 1024), CPUMilli: multiply(h.CPUCores, 1000),
		MemoryMiB: multiply(h.MemoryGB, 1024), StorageMiB: multiply(h.StorageGB, 1024),
	}
	if h.GPUCount != nil {
		q.GPUCount = new(int(*h.GPUCount))
	}
	return q
}

// multiply returns nil for nil.
func multiply(n *int32, factor int64) *int64 {
	if n == nil {
		return nil
	}
	return new(int64(*n) * factor)
}

func workspaceOf(w *model.Workspace, inst *model.Instance, access []Access) Workspace {
	out := Workspace{
		ID: inst.ID, Name: inst.Name, ClusterID: inst.ClusterID, Status: inst.Status, Reason: inst.Reason, Message: inst.Message,
		Template: Template{Name: inst.Template.Name, Description: inst.Template.Description, Variables: map[string]any{}},
		Owner:    inst.Owner, OwnerName: inst.Owner, OwnerOrg: w.ID, OwnerOrgName: w.Slug, OwnerTeams: []string{}, Description: inst.Description, Access: access,
		Resources: requestedHardware(*inst.ResourcesInUse()), StoragePolicy: cmp.Or(inst.StoragePolicy, model.DefaultStoragePolicy),
		CreatedAt: inst.CreatedAt, ToBeDeletedAt: inst.ToBeDeletedAt,
	}
	for name, value := range inst.Template.Variables {
		out.Template.Variables[name] = value
	}
	return out
}

// requestedHardware rounds up to whole cores and GB.
func requestedHardware(r model.Resources) Hardware {
	h := Hardware{
		GPUCount: int32p(int64(r.GPUCount)), CPUCores: int32p(divideUp(r.CPUMilli, 1000)),
		MemoryGB: int32p(divideUp(r.MemoryMiB, 1024)), StorageGB: int32p(divideUp(r.StorageMiB, 1024)),
		GPUVendor: api.NilIfZero(r.GPUVendor), GPUType: api.NilIfZero(r.GPUType),
	}
	if r.GPUMemoryMiB > 0 {
		h.GPUMemory = int32p(divideUp(r.GPUMemoryMiB, 1024))
	}
	return h
}

func divideUp(n, unit int64) int64 { return (n + unit - 1) / unit }

// int32p returns a pointer to n, which must be an amount of hardware in whole units.
func int32p(n int64) *int32 {
	return new(int32(n)) // #nosec G115 -- Resources.Validate and the size of a node keep n far below 2^31
}

// accessOf returns the ports of an instance. Without knowsSSH, the result has no ports with the protocols SSH and TCP.
// endpoints[i] describes inst.Access[i]; if endpoints is nil, the ports have no descriptions.
func accessOf(inst *model.Instance, knowsSSH bool, endpoints []model.Endpoint) []Access {
	var all []Access
	for i, port := range inst.Access {
		if !knowsSSH && port.Protocol != "HTTP" && port.Protocol != "HTTPS" {
			continue
		}
		a := Access{Type: "NODE_PORT", Protocol: port.Protocol, PortName: port.Name, PortNumber: port.Port, ExternalIP: port.Host, ExternalIPs: []string{port.Host}}
		if endpoints != nil {
			a.Description = cmp.Or(endpoints[i].URL, endpoints[i].Command)
		}
		all = append(all, a)
	}
	return all
}
