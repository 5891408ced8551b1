package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"berth/api/access"
	"berth/internal/words"
	"berth/model"
)

// Problem is the body of every error response (RFC 9457). Clients should use Code to tell errors apart.
type Problem struct {
	Type      string            `json:"type" doc:"always about:blank; use code to identify the error"`
	Title     string            `json:"title"`
	Status    int               `json:"status"`
	Detail    string            `json:"detail" doc:"full error message, including any advice"`
	Cause     string            `json:"cause,omitempty" doc:"error message without the advice"`
	Advice    string            `json:"advice,omitempty" doc:"suggested next step"`
	Command   string            `json:"command,omitempty" doc:"first command in the advice"`
	Code      model.Code        `json:"code"`
	Fields    map[string]string `json:"fields,omitempty" doc:"validation errors by field path"`
	RequestID string            `json:"request_id"`
	Unknown   *Unknown          `json:"unknown,omitempty" doc:"set when berthd doesn't recognize the route, a field or a value that a newer version might support"`

	// Instance is the request's path, for dialects that include it in errors.
	Instance string `json:"-"`
	// Details holds the validation errors from huma, the HTTP framework, for dialects that list them individually.
	Details []*huma.ErrorDetail `json:"-"`
}

// Unknown lists the parts of a request that berthd didn't recognize, so that a client can tell its user that the daemon
// may be too old.
type Unknown struct {
	Version string   `json:"version" doc:"berthd version"`
	Fields  []string `json:"fields,omitempty" doc:"request fields that berthd doesn't recognize; omitted if the route itself is unknown"`
	Values  []string `json:"values,omitempty" doc:"fields that are recognized but have an unrecognized value"`
}

const problemType = "application/problem+json"

// statusOf returns the native API's HTTP status for an error code. Dialects (other products' APIs that berth serves)
// start from this status and may override it.
func statusOf(code model.Code) int {
	switch code {
	case model.CodeInvalid, model.CodeIdempotencyKeyReused, model.CodeCostTooHigh:
		return http.StatusUnprocessableEntity
	case model.CodeMalformed:
		return http.StatusBadRequest
	case model.CodeNotFound:
		return http.StatusNotFound
	case model.CodeDenied:
		return http.StatusForbidden
	case model.CodeUnauthorized:
		return http.StatusUnauthorized
	case model.CodeUnavailable:
		return http.StatusServiceUnavailable
	case model.CodeTooManyRequests:
		return http.StatusTooManyRequests
	case model.CodeVersionMismatch:
		return http.StatusPreconditionFailed
	case model.CodeExists, model.CodeConflict:
		return http.StatusConflict
	}

	// These codes mean that the request is valid but can't be granted. It could succeed later, or on another cluster.
	if code.IsAdmission() || code.IsImpossible() {
		return http.StatusConflict
	}
	return http.StatusInternalServerError
}

// ProblemOf converts any error to a problem.
func ProblemOf(err error) *Problem {
	if p, ok := errors.AsType[*Problem](err); ok {
		return p
	}

	e := model.ErrorOf(err)
	status := statusOf(e.Code)
	if final, ok := errors.AsType[*access.FinalError](err); ok {
		status = final.Status
	}

	p := NewProblem(status, e.Code, e.Message, e.Fields)
	p.Cause = e.Cause
	p.Advice = e.Advice
	p.Command = e.Command
	return p
}

// NewProblem returns a problem with an explicit HTTP status, which may differ from statusOf(code).
func NewProblem(status int, code model.Code, detail string, fields map[string]string) *Problem {
	return &Problem{
		Type:   "about:blank",
		Title:  http.StatusText(status),
		Status: status,
		Detail: detail,
		Code:   code,
		Fields: fields,
	}
}

// Error implements error, so that handlers can return a Problem.
func (p *Problem) Error() string { return string(p.Code) + ": " + p.Detail }

// GetStatus implements huma.StatusError.
func (p *Problem) GetStatus() int { return p.Status }

// GetHeaders implements huma.HeadersError. Retry-After tells clients when to try again.
func (p *Problem) GetHeaders() http.Header {
	if p.Status == http.StatusServiceUnavailable || p.Status == http.StatusTooManyRequests {
		return http.Header{"Retry-After": {"1"}}
	}
	return nil
}

// ContentType implements huma.ContentTypeFilter.
func (*Problem) ContentType(string) string { return problemType }

// errorBody is an error in the format of the native API (*Problem) or of a dialect (*ErrorResponse).
type errorBody interface {
	huma.StatusError
	huma.HeadersError
	huma.ContentTypeFilter
}

// errorBodyOf converts err to the error format of the API that the request was sent to.
func errorBodyOf(ctx context.Context, err error) errorBody {
	p := ProblemOf(err)
	req := RequestOf(ctx)
	p.RequestID = req.ID
	p.Instance = req.Path
	if ref := addressedWorkspace(ctx); ref != "" {
		p.Instance = WorkspacePrefix + url.PathEscape(ref) + req.Path
	}

	if req.Dialect == nil {
		if p.Unknown != nil {
			p.Unknown.Version = req.Version
		}
		p.humanizeFieldNames()
		return p
	}

	resp := req.Dialect.ErrorResponse(req.Dialect.withFieldNames(*p))
	if resp.Header == nil {
		resp.Header = p.GetHeaders()
	}
	return resp
}

// humanizeFieldNames replaces a field path at the start of Detail, such as resources.cpu_milli, with plain words.
// Programs can still find the path in Fields.
func (p *Problem) humanizeFieldNames() {
	for field := range p.Fields {
		rule, ok := strings.CutPrefix(p.Detail, field+": ")
		if !ok {
			continue
		}

		fromSchemaValidation := len(p.Details) > 0
		if !fromSchemaValidation {
			p.Detail = words.Field(field) + ": " + rule
			p.Cause = strings.Replace(p.Cause, field, words.Field(field), 1)
			continue
		}

		// Of the schema violations, reword only a number that's out of range. The others keep the path, since only
		// programs cause them.
		sign, bound, value, ok := parseRangeError(p.Details[0])
		if !ok || len(p.Fields) != 1 {
			continue
		}

		comparison := map[rune]string{'<': "at most", '>': "at least"}[sign]
		p.Detail = fmt.Sprintf("%s: must be %s %s (got %s)",
			words.Field(field), comparison, words.Amount(field, bound), words.Amount(field, value))
	}
}

// WriteError sends an error response from a handler that doesn't go through huma.
func WriteError(w http.ResponseWriter, r *http.Request, err error) {
	e := errorBodyOf(r.Context(), err)
	maps.Copy(w.Header(), e.GetHeaders())
	w.Header().Set("Content-Type", e.ContentType(""))
	w.WriteHeader(e.GetStatus())
	_ = json.NewEncoder(w).Encode(e) // fails only when the client is gone
}
