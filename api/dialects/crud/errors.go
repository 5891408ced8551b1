package crud

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/validation"

	"berth/api"
	"berth/model"
)

// Error is the body of every error response except status 422.
type Error struct {
	Detail string `json:"detail"`
}

// Invalid is the body of responses with status 422.
type Invalid struct {
	Detail []Issue `json:"detail"`
}

// Issue is one validation error in FastAPI's format, which the PraisonAI client expects.
type Issue struct {
	Type  string   `json:"type" doc:"validation error type, e.g. missing"`
	Loc   []string `json:"loc" doc:"error location: body or query, followed by the field"`
	Msg   string   `json:"msg"`
	Input any      `json:"input"`
}

// describeErrors returns an option that adds the error responses to an operation's OpenAPI description.
func describeErrors(r *api.Router) func(*huma.Operation) {
	response := func(name string, schema *huma.Schema) *huma.Response {
		return &huma.Response{
			Description: name,
			Content:     map[string]*huma.MediaType{"application/json": {Schema: schema}},
		}
	}
	return func(op *huma.Operation) {
		op.Responses["422"] = response("Invalid", api.SchemaOf[Invalid](r))
		op.Responses["default"] = response("Error", api.SchemaOf[Error](r))
	}
}

// workspaceField is the field name that distinguishes asNotMember's errors from other CodeNotFound errors.
const workspaceField = "workspace_id"

// asNotMember marks a CodeNotFound error so that errorResponse sends 403 instead of 404, because this API treats a
// missing workspace like one that the caller isn't a member of. It returns other errors, and nil, unchanged.
func asNotMember(err error) error {
	if model.CodeOf(err) != model.CodeNotFound {
		return err
	}

	e := model.Errorf(model.CodeNotFound, "you aren't a member of a workspace with this ID")
	e.Fields = map[string]string{workspaceField: e.Message}
	return e
}

// withInput adds the offending values from the request body to a validation error, as FastAPI does.
// It returns other errors unchanged.
func withInput(ctx context.Context, err error) error {
	e, ok := errors.AsType[*model.Error](err)
	if !ok || e.Code != model.CodeInvalid {
		return err
	}

	var body map[string]any
	_ = json.Unmarshal(api.RequestOf(ctx).Body, &body) // huma has already parsed the body

	p := api.ProblemOf(err)
	for _, field := range slices.Sorted(maps.Keys(e.Fields)) {
		name := field
		if field == "user" { // this API has a different name for the field
			name = "user_id"
		}
		p.Details = append(p.Details, &huma.ErrorDetail{
			Location: "body." + name,
			Message:  e.Fields[field],
			Value:    body[name],
		})
	}
	return p
}

// errorResponse converts an error to FastAPI's format. Malformed and invalid requests both get status 422, with a list
// of issues.
func errorResponse(p *api.Problem) *api.ErrorResponse {
	if p.Code == model.CodeNotFound && p.Fields[workspaceField] != "" { // marked by asNotMember
		return &api.ErrorResponse{Status: http.StatusForbidden, Body: Error{p.Detail}}
	}

	malformed := p.Status == http.StatusBadRequest
	if !malformed && p.Status != http.StatusUnprocessableEntity {
		return &api.ErrorResponse{Status: p.Status, Body: Error{p.Detail}}
	}

	details := p.Details
	if len(details) == 0 {
		details = []*huma.ErrorDetail{{Location: "body", Message: p.Detail}}
	}

	var body Invalid
	for _, d := range details {
		body.Detail = append(body.Detail, issueOf(d, malformed))
	}
	return &api.ErrorResponse{Status: http.StatusUnprocessableEntity, Body: body}
}

// rules translates the validation messages of huma, berth's HTTP framework, to FastAPI's error types and messages.
// huma 2.37 identifies the failed rule only in its message text; testdata/transcripts/crud.txt covers each one.
// If msg ends in a space, the rest of huma's message is appended to it.
var rules = []struct{ humaPrefix, kind, msg string }{
	{validation.MsgExpectedString, "string_type", "Input should be a valid string"},
	{validation.MsgExpectedObject, "dict_type", "Input should be a valid dictionary"},
	{
		strings.TrimSuffix(validation.MsgExpectedMinimumNumber, "%v"),
		"greater_than_equal", "Input should be greater than or equal to ",
	},
	{
		strings.TrimSuffix(validation.MsgExpectedMaximumNumber, "%v"),
		"less_than_equal", "Input should be less than or equal to ",
	},
	{strings.TrimSuffix(validation.MsgExpectedOneOf, `"%s"`), "literal_error", "Input should be one of "},
	{"invalid integer", "int_parsing", "Input should be a valid integer, unable to parse string as an integer"},
	{"request body is required", "missing", "Field required"},
}

// issueOf converts one of huma's validation errors to FastAPI's format. malformed means that the request couldn't
// be parsed.
func issueOf(d *huma.ErrorDetail, malformed bool) Issue {
	issue := Issue{
		Type:  "value_error",
		Loc:   strings.Split(d.Location, "."),
		Msg:   "Value error, " + d.Message,
		Input: d.Value,
	}

	switch {
	case issue.Loc[0] == "query": // query values are always strings
		issue.Input = fmt.Sprint(d.Value)
	case d.Location == "body" && d.Value != nil: // don't echo the whole body, which may contain secrets
		issue.Input = struct{}{}
	}

	// huma names a missing field only in its message, but FastAPI puts the name in the location.
	var missingField string
	if _, err := fmt.Sscanf(d.Message, validation.MsgExpectedRequiredProperty, &missingField); err == nil {
		issue.Type = "missing"
		issue.Loc = append(issue.Loc, missingField)
		issue.Msg = "Field required"
		return issue
	}

	for _, r := range rules {
		if rest, ok := strings.CutPrefix(d.Message, r.humaPrefix); ok {
			issue.Type = r.kind
			issue.Msg = r.msg
			if strings.HasSuffix(r.msg, " ") {
				issue.Msg += rest
			}
			return issue
		}
	}

	if malformed {
		issue.Type = "json_invalid"
		issue.Msg = "JSON decode error: " + d.Message
	}
	return issue
}
