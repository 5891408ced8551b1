package exalsius

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"berth/model"
)

// Workspace describes a berth instance, which exalsius calls a workspace. The published schema doesn't allow null in
// any field. In the doc tags, "since 1.46" refers to a version of the exalsius API.
type Workspace struct {
	ID            string       `json:"id" format:"uuid"`
	Name          string       `json:"name"`
	ClusterID     string       `json:"cluster_id" format:"uuid"`
	Status        model.Status `json:"workspace_status" enum:"PENDING,RUNNING,STOPPED,DELETED,FAILED"`
	Reason        string       `json:"status_reason,omitempty" doc:"berth extension: machine-readable status reason, e.g. waiting_for_gpu"`
	Message       string       `json:"status_message,omitempty" doc:"berth extension: human-readable status message"`
	Template      Template     `json:"template"`
	Owner         string       `json:"owner,omitempty"`
	OwnerName     string       `json:"owner_username,omitempty" doc:"owner's username (since 1.46)"`
	OwnerOrg      string       `json:"owner_org_id,omitempty" doc:"berth workspace ID (since 1.46)"`
	OwnerOrgName  string       `json:"owner_org_name,omitempty" doc:"berth workspace name (since 1.46)"`
	OwnerTeams    []string     `json:"owner_teams" doc:"always empty (since 1.46)"`
	Description   string       `json:"description,omitempty"`
	Access        []Access     `json:"access_information,omitempty" doc:"connection details; only present while RUNNING"`
	Resources     Hardware     `json:"resources"`
	StoragePolicy string       `json:"storage_policy" doc:"berth extension: what happens to the volume when the workspace is deleted"`
	CreatedAt     time.Time    `json:"created_at"`
	ToBeDeletedAt time.Time    `json:"to_be_deleted_at,omitzero"`
}

// Access is a port of a workspace. Clients of version 1.34.4 or later read ExternalIPs, older clients read
// ExternalIP.
type Access struct {
	Type        string   `json:"access_type" enum:"NODE_PORT"`
	Description string   `json:"access_description,omitempty" doc:"URL or command, including any token; omitted in lists"`
	Protocol    string   `json:"access_protocol" enum:"HTTP,HTTPS,SSH,TCP" doc:"protocol; SSH and TCP are only returned for client version 1.34.4 or later, since older clients reject them"`
	PortName    string   `json:"port_name,omitempty"`
	PortNumber  int      `json:"port_number"`
	ExternalIP  string   `json:"external_ip"`
	ExternalIPs []string `json:"external_ips"`
}

// Caller holds the request parameters that reveal which API version a client was built for. exalsius's own clients
// send the version in their User-Agent.
type Caller struct {
	API    string `query:"api" doc:"API version, e.g. 1.46 (default: 1.23)"`
	Header string `header:"X-Exalsius-Api" doc:"API version; alternative to the api parameter"`
	Agent  string `header:"User-Agent"`
}

// knowsSSH reports whether the client accepts the SSH and TCP protocols, which were added in version 1.34.4.
func (c *Caller) knowsSSH() bool {
	text := cmp.Or(c.API, c.Header, strings.TrimPrefix(c.Agent, "OpenAPI-Generator/"))

	// Parts that can't be parsed stay 0, so an unknown client counts as an old one.
	version := make([]int, 3)
	_, _ = fmt.Sscanf(text, "%d.%d.%d", &version[0], &version[1], &version[2])
	return slices.Compare(version, []int{1, 34, 4}) >= 0
}

// workspaceOf presents inst as an exalsius workspace. w is the berth workspace that inst belongs to, which exalsius
// calls an organization.
func workspaceOf(w *model.Workspace, inst *model.Instance, access []Access) Workspace {
	out := Workspace{
		ID:        inst.ID,
		Name:      inst.Name,
		ClusterID: inst.ClusterID,
		Status:    inst.Status,
		Reason:    inst.Reason,
		Message:   inst.Message,
		Template: Template{
			Name:        inst.Template.Name,
			Description: inst.Template.Description,
			Variables:   map[string]any{},
		},
		Owner:         inst.Owner,
		OwnerName:     inst.Owner,
		OwnerOrg:      w.ID,
		OwnerOrgName:  w.Slug,
		OwnerTeams:    []string{},
		Description:   inst.Description,
		Access:        access,
		Resources:     requestedHardware(*inst.ResourcesInUse().AtLeast()), // "auto" amounts are shown as their minimum
		StoragePolicy: cmp.Or(inst.StoragePolicy, model.DefaultStoragePolicy),
		CreatedAt:     inst.CreatedAt,
		ToBeDeletedAt: inst.ToBeDeletedAt,
	}

	for name, value := range inst.Template.Variables {
		out.Template.Variables[name] = value
	}
	return out
}

// accessOf returns an instance's ports. It leaves out SSH and TCP ports unless knowsSSH is set.
// endpoints[i] describes inst.Access[i]; if endpoints is nil, the ports have no descriptions.
func accessOf(inst *model.Instance, knowsSSH bool, endpoints []model.Endpoint) []Access {
	var ports []Access
	for i, port := range inst.Access {
		if !knowsSSH && port.Protocol != "HTTP" && port.Protocol != "HTTPS" {
			continue
		}

		a := Access{
			Type:        "NODE_PORT",
			Protocol:    port.Protocol,
			PortName:    port.Name,
			PortNumber:  port.Port,
			ExternalIP:  port.Host,
			ExternalIPs: []string{port.Host},
		}

		if endpoints != nil {
			a.Description = cmp.Or(endpoints[i].URL, endpoints[i].Command)
		}
		ports = append(ports, a)
	}
	return ports
}
