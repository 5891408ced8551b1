// Package boltz implements the admin part of Boltz's Compute API: workspaces, API keys and usage. Boltz predicts
// molecular structures, and uses workspaces to separate teams. berth implements the workspaces but not the predictions.
package boltz

import (
	"cmp"
	"net/http"
	"reflect"
	"strings"

	"berth/api"
	"berth/model"
)

const (
	basePath       = "/compute/v1"
	workspacesPath = basePath + "/admin/workspaces"
	keysPath       = basePath + "/admin/api-keys"
)

// Dialect returns the routes and the error format.
func Dialect() *api.Dialect {
	return &api.Dialect{
		Name:  "boltz",
		Title: "berth: Boltz-compatible API for workspaces, API keys and usage",
		Paths: []string{basePath},
		UnknownPath: "berth only supports the Boltz workspace, API key and usage endpoints, not predictions, designs, screens or share links. " +
			"For supported paths, see GET /openapi/boltz.json",
		Register:      register,
		ErrorResponse: errorResponse,
		FieldNames:    strings.NewReplacer("limits.spending_limit_micro_usd", "limit.amount"),
	}
}

func register(r *api.Router) {
	// In the OpenAPI document, describe an optional Spending as a Spending that can be null.
	r.OpenAPI().Components.Schemas.RegisterTypeAlias(
		reflect.TypeFor[model.Optional[Spending]](), reflect.TypeFor[nullable[Spending]]())

	api.AddRoute(r, "POST "+workspacesPath, "create-workspace", "Create a workspace", createWorkspace)
	api.AddRoute(r, "GET "+workspacesPath, "list-workspaces",
		"List workspaces, including archived ones", listWorkspaces)
	api.AddRoute(r, "GET "+workspacesPath+"/{id}", "get-workspace", "Get a workspace", api.WithTarget(getWorkspace))
	api.AddRoute(r, "POST "+workspacesPath+"/{id}", "update-workspace",
		"Update a workspace", api.WithTarget(updateWorkspace))
	api.AddRoute(r, "POST "+workspacesPath+"/{id}/archive", "archive-workspace",
		"Permanently archive a workspace and revoke its API keys", api.WithTarget(archiveWorkspace))

	api.AddRoute(r, "GET "+workspacesPath+"/{id}/spending-limit", "get-spending-limit",
		"Get a workspace's spending limit (null if none is set)", api.WithTarget(getLimit))
	api.AddRoute(r, "PUT "+workspacesPath+"/{id}/spending-limit", "set-spending-limit",
		"Set a workspace's spending limit", api.WithTarget(setLimit))

	api.AddRoute(r, "POST "+keysPath, "create-api-key",
		"Create a workspace API key. The key is only returned in this response", createKey)
	api.AddRoute(r, "GET "+keysPath, "list-api-keys",
		"List workspace and admin API keys, including expired and revoked ones", listKeys)
	api.AddRoute(r, "POST "+keysPath+"/{id}/revoke", "revoke-api-key", "Revoke an API key", revokeKey)

	api.AddRoute(r, "GET "+basePath+"/admin/usage", "list-usage", "Get usage by hour or day", listUsage)
	api.AddRoute(r, "GET "+basePath+"/auth/me", "get-caller", "Get the authenticated caller", getCaller)
	api.AddRoute(r, "GET "+basePath+"/cli/version", "get-cli-version",
		"Check whether a Boltz CLI version is supported. All versions are supported", getVersion)
}

// Error is the body of every error response.
type Error struct {
	Code    string            `json:"code"`
	Message string            `json:"message"`
	Details map[string]string `json:"details,omitempty"` // validation errors, keyed by field path
}

// errorCodes maps HTTP statuses to Boltz's error codes. Any other client error is bad_request, and any other server
// error is internal_error.
var errorCodes = map[int]string{
	http.StatusUnauthorized:       "unauthorized",
	http.StatusForbidden:          "forbidden",
	http.StatusNotFound:           "not_found",
	http.StatusConflict:           "conflict",
	http.StatusPreconditionFailed: "conflict",
}

func errorResponse(p *api.Problem) *api.ErrorResponse {
	fallback := "bad_request"
	if p.Status >= http.StatusInternalServerError {
		fallback = "internal_error"
	}

	r := &api.ErrorResponse{
		Status: p.Status,
		Body:   &Error{Code: cmp.Or(errorCodes[p.Status], fallback), Message: p.Detail, Details: p.Fields},
	}

	if p.Status == http.StatusConflict {
		// Boltz's clients retry after a conflict, assuming that another request held a lock.
		// In berth, a conflict never resolves on its own.
		r.Header = http.Header{"X-Should-Retry": {"false"}}
	}
	return r
}
