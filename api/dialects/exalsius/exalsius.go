// Package exalsius implements the exalsius API. An exalsius workspace maps to a berth instance. It serves API version
// 1.23, plus the parts of 1.46 that the exalsius CLI needs.
package exalsius

import (
	"encoding/json"
	"net/http"
	"reflect"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/api/native"
	"berth/model"
)

// Dialect returns the routes and the error format.
func Dialect() *api.Dialect {
	return &api.Dialect{
		Name:          "exalsius",
		Title:         "berth: exalsius-compatible API",
		Paths:         []string{"/v1"},
		Streams:       []string{logsPath},
		Register:      register,
		ErrorResponse: errorResponse,
		FieldNames: strings.NewReplacer(
			"gpu_memory_mib", "gpu_memory",
			"memory_mib", "memory_gb",
			"storage_mib", "storage_gb",
			"cpu_milli", "cpu_cores",
		),
	}
}

const (
	workspacePath = "/v1/workspace/{workspace_id}"
	logsPath      = workspacePath + "/logs"
	nodesPath     = "/v1/nodes"
	sshKeysPath   = "/v1/management/ssh-keys"
	problemType   = "application/problem+json"
	ndjsonType    = "application/x-ndjson"
)

func register(r *api.Router) {
	// In the OpenAPI document, describe json.Number as a number rather than a string.
	r.OpenAPI().Components.Schemas.RegisterTypeAlias(reflect.TypeFor[json.Number](), reflect.TypeFor[float64]())

	withErrors := func(op *huma.Operation) {
		op.Responses["default"] = &huma.Response{
			Description: "Error",
			Content:     map[string]*huma.MediaType{problemType: {Schema: api.SchemaOf[Problem](r)}},
		}
	}

	api.AddRoute(r, "POST /v1/workspaces", "createWorkspace",
		"Create and start a workspace", createWorkspace, api.ReturnCreated, withErrors)
	api.AddRoute(r, "GET /v1/workspaces", "listWorkspaces",
		"List all workspaces, oldest first", listWorkspaces, withErrors)
	api.AddRoute(r, "GET "+workspacePath, "describeWorkspace",
		"Get details of a single workspace", api.WithTarget(getWorkspace), withErrors)
	api.AddRoute(r, "DELETE "+workspacePath, "deleteWorkspace",
		"Delete a workspace", commandHandler(native.FinalDeleteCommand), withErrors)
	api.AddRoute(r, "POST "+workspacePath+"/start", "startWorkspace",
		"Start a workspace", commandHandler(native.StartCommand), withErrors)
	api.AddRoute(r, "POST "+workspacePath+"/stop", "stopWorkspace",
		"Stop a workspace", commandHandler(native.StopCommand), withErrors)
	api.AddRoute(r, "GET "+logsPath, "getWorkspaceLogs",
		"Stream workspace logs", api.WithTarget(getLogs), withErrors,
		api.ReturnContent("one JSON object per line", ndjsonType, api.SchemaOf[Line](r)))

	api.AddRoute(r, "GET /v1/management/workspace-templates", "listWorkspaceTemplates",
		"List all workspace templates", listTemplates, withErrors)

	api.AddRoute(r, "GET "+sshKeysPath, "listSshKeys", "List your SSH keys", listSSHKeys, withErrors)
	api.AddRoute(r, "POST "+sshKeysPath, "addSshKey",
		"Add an SSH key for your workspaces", api.WithTarget(addSSHKey), api.ReturnCreated, withErrors)
	api.AddRoute(r, "DELETE /v1/management/ssh-key/{ssh_key_id}", "deleteSshKey",
		"Delete an SSH key", deleteSSHKey, withErrors)

	api.AddRoute(r, "GET /v1/clusters", "listClusters", "List clusters (always exactly one)", listClusters, withErrors)
	api.AddRoute(r, "GET /v1/cluster/{cluster_id}", "describeCluster",
		"Get details of the cluster", api.WithTarget(getCluster), withErrors)
	api.AddRoute(r, "GET /v1/cluster/{cluster_id}/nodes", "getNodes",
		"List the cluster's nodes", api.WithTarget(getClusterNodes), withErrors)
	api.AddRoute(r, "GET /v1/cluster/{cluster_id}/resources", "getClusterResources",
		"Get available and used resources for each node", api.WithTarget(getClusterResources), withErrors)

	api.AddRoute(r, "GET "+nodesPath, "listNodes", "List all nodes", listNodes, withErrors)
	api.AddRoute(r, "GET /v1/node/{node_id}", "describeNode", "Get details of a node", getNode, withErrors)
}

// Problem is a problem document (RFC 9457) inside a field called detail.
type Problem struct {
	Detail struct {
		Type     string `json:"type" format:"uri-reference" doc:"error type; the last segment is the error code for admission errors"`
		Title    string `json:"title"`
		Status   int    `json:"status" format:"int32"`
		Detail   string `json:"detail" doc:"error message, including any advice"`
		Instance string `json:"instance" format:"uri-reference"`
	} `json:"detail"`
}

// problemKinds maps an HTTP status to the last segment of a problem's type.
var problemKinds = map[int]string{
	http.StatusNotFound:           "not-found",
	http.StatusConflict:           "conflict",
	http.StatusUnauthorized:       "unauthorized",
	http.StatusForbidden:          "forbidden",
	http.StatusServiceUnavailable: "unavailable",
}

// errorResponse returns a Problem with a status that the exalsius specification allows for the operation.
// Invalid values get 422 in the node list and SSH key operations, and 400 everywhere else.
func errorResponse(p *api.Problem) *api.ErrorResponse {
	status := p.Status
	path := p.Instance // RFC 9457's "instance" is the request path, not a berth instance
	allows422 := strings.HasSuffix(path, nodesPath) || strings.HasSuffix(path, sshKeysPath)
	if p.Code == model.CodeInvalid && !allows422 {
		status = http.StatusBadRequest
	}
	if p.Code == model.CodeIdempotencyKeyReused {
		status = http.StatusConflict
	}

	kind := "bad-request"
	text := p.Detail
	switch {
	case p.Code.IsAdmission(): // a limit, a budget or a similar rule prevents the start
		kind = string(p.Code)
		text = string(p.Code) + ": " + text
	case problemKinds[status] != "":
		kind = problemKinds[status]
	case status >= http.StatusInternalServerError:
		kind = "server-error"
	}

	var body Problem
	body.Detail.Type = "/errors/" + kind
	body.Detail.Title = http.StatusText(status)
	body.Detail.Status = status
	body.Detail.Detail = text
	body.Detail.Instance = path
	return &api.ErrorResponse{Status: status, MediaType: problemType, Body: body}
}
