package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/validation"

	"berth/internal/words"
	"berth/model"
)

// Problem is the body of every error response (RFC 9457). Clients should decide by the code.
type Problem struct {
	Type      string            `json:"type" doc:"always about:blank; see code"`
	Title     string            `json:"title"`
	Status    int               `json:"status"`
	Detail    string            `json:"detail" doc:"what happened, to which object, and what to do"`
	Cause     string            `json:"cause,omitempty" doc:"the detail without its advice"`
	Advice    string            `json:"advice,omitempty" doc:"what to do"`
	Command   string            `json:"command,omitempty" doc:"the first command in the advice"`
	Code      model.Code        `json:"code"`
	Fields    map[string]string `json:"fields,omitempty" doc:"path of a field → the rule that the field breaks"`
	RequestID string            `json:"request_id"`
	Unknown   *Unknown          `json:"unknown,omitempty" doc:"present if this berthd doesn't know the route, a field or a value, which a newer version may have"`
	Instance  string            `json:"-"` // path of the request, for dialects that show the path

	Details []*huma.ErrorDetail `json:"-"` // errors of huma's validation, for dialects that list each error
}

// Unknown lets a client tell its user that the daemon may be too old for a request.
type Unknown struct {
	Version string   `json:"version" doc:"of this berthd"`
	Fields  []string `json:"fields,omitempty" doc:"keys of the problem's fields; absent: the route is unknown"`
}

const problemType = "application/problem+json"

// statusOf returns the HTTP status of a code in the native API. Dialects start from this status
// and may change it.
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
	if code.IsAdmission() || code.IsImpossible() { // the request itself is valid: it could succeed later, or in another cluster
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
	p := NewProblem(statusOf(e.Code), e.Code, e.Message, e.Fields)
	p.Cause, p.Advice, p.Command = e.Cause, e.Advice, e.Command
	return p
}

// NewProblem returns a problem with an explicit HTTP status, which may differ from statusOf(code).
func NewProblem(status int, code model.Code, detail string, fields map[string]string) *Problem {
	return &Problem{Type: "about:blank", Title: http.StatusText(status), Status: status, Detail: detail, Code: code, Fields: fields}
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

// errorBodyOf returns an error in the format of the request's API.
func errorBodyOf(ctx context.Context, err error) errorBody {
	p, req := ProblemOf(err), RequestOf(ctx)
	p.RequestID, p.Instance = req.ID, req.Path
	if ref := addressedWorkspace(ctx); ref != "" {
		p.Instance = WorkspacePrefix + url.PathEscape(ref) + req.Path
	}
	if req.Dialect == nil {
		if p.Unknown != nil {
			p.Unknown.Version = req.Version
		}
		p.nameFieldsForPeople()
		return p
	}
	r := req.Dialect.ErrorResponse(req.Dialect.withFieldNames(*p))
	if r.Header == nil {
		r.Header = p.GetHeaders()
	}
	return r
}

// nameFieldsForPeople replaces the path of an invalid field at the beginning of the detail, such as resources.cpu_milli,
// by words. Programs find the path in Fields. A violation of the schema keeps its path, except for a number out of
// range, because only programs cause the other violations.
func (p *Problem) nameFieldsForPeople() {
	for field := range p.Fields {
		rule, ok := strings.CutPrefix(p.Detail, field+": ")
		var sign rune
		var bound, value int64
		switch n, _ := fmt.Sscanf(rule, "expected number %c= %d, not %d", &sign, &bound, &value); {
		case ok && p.Details == nil:
			p.Detail = words.Field(field) + ": " + rule
		case ok && n == 3 && len(p.Fields) == 1:
			problem := map[rune]string{'<': "large; the most", '>': "small; the least"}[sign]
			p.Detail = fmt.Sprintf("%s: %s is too %s is %s", words.Field(field), words.Amount(field, value), problem, words.Amount(field, bound))
		}
	}
}

// transformError turns huma's own errors, such as failed validation, into the format of the request's API.
func transformError(ctx huma.Context, _ string, body any) (any, error) {
	m, ok := body.(*huma.ErrorModel)
	if !ok {
		return body, nil
	}
	e := errorBodyOf(ctx.Context(), problemOfHumaError(m))
	ctx.SetHeader("Content-Type", e.ContentType(""))
	if c, ok := ctx.(*errorContext); ok {
		c.errorStatus = e.GetStatus()
	}
	return e, nil
}

func problemOfHumaError(m *huma.ErrorModel) *Problem {
	code := model.CodeMalformed
	switch {
	case m.Status == http.StatusUnprocessableEntity:
		code = model.CodeInvalid
	case m.Status >= http.StatusInternalServerError:
		code = model.CodeInternal
	}
	p := NewProblem(m.Status, code, m.Detail, map[string]string{})
	p.Details = m.Errors
	var sentences, unknown []string
	for _, e := range m.Errors {
		// The state's own errors use the same paths, such as "resources.gpu_count".
		field, rule := strings.TrimPrefix(e.Location, "body."), ruleText(e)
		if named, _ := splitTypeError(e.Message); named != "" {
			field = named
		}
		p.Fields[field] = rule
		sentences = append(sentences, field+": "+rule)
		if isAboutUnknown(e) {
			unknown = append(unknown, field)
		}
	}
	if len(unknown) > 0 {
		p.Unknown = &Unknown{Fields: unknown}
	}
	if len(sentences) > 0 {
		p.Detail = strings.Join(sentences, "; ")
	}
	return p
}

// isAboutUnknown reports whether huma has refused an unknown field, query parameter or value of an enum.
func isAboutUnknown(e *huma.ErrorDetail) bool {
	oneOf, _, _ := strings.Cut(validation.MsgExpectedOneOf, `"`)
	return e.Message == validation.MsgUnexpectedProperty || e.Message == "unknown query parameter" || strings.HasPrefix(e.Message, oneOf)
}

// ruleText returns huma's message about a value. Only numbers are repeated in the message:
// other values may be secrets.
func ruleText(e *huma.ErrorDetail) string {
	value, isNumber := e.Value.(float64)
	text, bound, _ := strings.Cut(e.Message, "= ")
	switch {
	case isNumber && e.Message == validation.MsgExpectedInteger:
		return e.Message + ", not " + FormatNumber(value)
	case isNumber && strings.HasPrefix(e.Message, "expected number"):
		if limit, err := strconv.ParseFloat(bound, 64); err == nil {
			return text + "= " + FormatNumber(limit) + ", not " + FormatNumber(value)
		}
	}
	_, rule := splitTypeError(e.Message)
	return rule
}

// FormatNumber writes a number without an exponent.
func FormatNumber(x float64) string {
	if x == math.Trunc(x) {
		return strconv.FormatFloat(x, 'f', 0, 64)
	}
	return strconv.FormatFloat(x, 'f', -1, 64)
}

// WriteError responds to a request that no operation of huma handles.
func WriteError(w http.ResponseWriter, r *http.Request, err error) {
	e := errorBodyOf(r.Context(), err)
	maps.Copy(w.Header(), e.GetHeaders())
	w.Header().Set("Content-Type", e.ContentType(""))
	w.WriteHeader(e.GetStatus())
	_ = json.NewEncoder(w).Encode(e) // fails only when the client is gone
}

// typeError matches the message of a *json.UnmarshalTypeError, which names types of Go. The submatches are
// the JSON type, the value of some numbers, and the field.
var typeError = regexp.MustCompile(`json: cannot unmarshal (\w+)(?: (\S+))? into Go (?:struct field \w*\.(?:[A-Z]\w*\.)*(\S+)|\w+) of type \S+$`)

var jsonKinds = map[string]string{"bool": "a truth value", "string": "a text", "number": "a number", "array": "a list", "object": "an object"}

// splitTypeError returns the field and the rule of a message about a value of a wrong type. Other
// messages are returned unchanged, without a field.
func splitTypeError(message string) (field, rule string) {
	m := typeError.FindStringSubmatch(message)
	switch {
	case m == nil:
		return "", message
	case m[2] != "":
		return m[3], m[2] + " isn't a whole number, or is too large"
	}
	return m[3], jsonKinds[m[1]] + " isn't allowed here"
}
