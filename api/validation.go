package api

import (
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/validation"

	"berth/model"
)

// huma, the HTTP framework, validates each request against its schema, but reports violations only as text. This file
// parses those messages and turns them into a Problem.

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

// problemOfHumaError converts one of huma's errors to a Problem, with an entry in Fields for each violation.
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

	var sentences []string
	var unknown Unknown
	for _, e := range m.Errors {
		// Drop huma's prefix, so that the path matches the ones in berth's own errors, such as "resources.gpu_count".
		field := strings.TrimPrefix(e.Location, "body.")
		rule := ruleText(e)
		if mistypedField, _ := splitTypeError(e.Message); mistypedField != "" {
			field = mistypedField
		}

		p.Fields[field] = rule
		sentences = append(sentences, field+": "+rule)

		// Note what this version of berthd doesn't recognize, since a newer version might.
		switch {
		case isUnknownValue(e):
			unknown.Fields = append(unknown.Fields, field)
			unknown.Values = append(unknown.Values, field)
		case e.Message == validation.MsgUnexpectedProperty || e.Message == "unknown query parameter":
			unknown.Fields = append(unknown.Fields, field)
		}
	}

	if len(unknown.Fields) > 0 {
		p.Unknown = &unknown
	}
	if len(sentences) > 0 {
		p.Detail = strings.Join(sentences, "; ")
	}
	return p
}

// isUnknownValue reports whether huma rejected a value because it isn't in the field's enum.
func isUnknownValue(e *huma.ErrorDetail) bool {
	oneOf, _, _ := strings.Cut(validation.MsgExpectedOneOf, `"`)
	return strings.HasPrefix(e.Message, oneOf)
}

// parseRangeError parses huma's error for an integer that's out of range. sign is '<' if bound is the maximum, and '>'
// if it's the minimum. ok is false for any other error.
func parseRangeError(e *huma.ErrorDetail) (sign rune, bound, value int64, ok bool) {
	var limit float64
	number, isNumber := e.Value.(float64)
	_, err := fmt.Sscanf(e.Message, "expected number %c= %g", &sign, &limit)

	bound = int64(limit)
	value = int64(number)
	integers := float64(bound) == limit && float64(value) == number
	return sign, bound, value, err == nil && isNumber && integers
}

// ruleText returns a readable version of huma's message about an invalid value. The result includes the value only if
// the value is a number, because other values may be secrets.
func ruleText(e *huma.ErrorDetail) string {
	value, isNumber := e.Value.(float64)
	if isNumber && e.Message == validation.MsgExpectedInteger {
		return e.Message + ", got " + FormatNumber(value)
	}

	// Reformat the bound in a message like "expected number <= 1e+06".
	if isNumber && strings.HasPrefix(e.Message, "expected number") {
		text, bound, _ := strings.Cut(e.Message, "= ")
		if limit, err := strconv.ParseFloat(bound, 64); err == nil {
			return text + "= " + FormatNumber(limit) + ", got " + FormatNumber(value)
		}
	}

	_, rule := splitTypeError(e.Message)
	return rule
}

// typeError matches the message of a *json.UnmarshalTypeError, which mentions Go types that mean nothing to a client.
// The submatches are the JSON type, the value (only for some numbers) and the field.
var typeError = regexp.MustCompile(
	`json: cannot unmarshal (\w+)(?: (\S+))? into Go (?:struct field \w*\.(?:[A-Z]\w*\.)*(\S+)|\w+) of type \S+$`)

// jsonKinds translates the JSON types in typeError's first submatch to plain words.
var jsonKinds = map[string]string{
	"bool":   "a boolean",
	"string": "a string",
	"number": "a number",
	"array":  "an array",
	"object": "an object",
}

// splitTypeError splits a message about a value of the wrong type into the field and the rule that it broke. It returns
// any other message unchanged as the rule, with no field.
func splitTypeError(message string) (field, rule string) {
	match := typeError.FindStringSubmatch(message)
	if match == nil {
		return "", message
	}

	jsonType := match[1]
	number := match[2]
	field = match[3]
	if number != "" {
		return field, number + " isn't an integer or is too large"
	}
	return field, jsonKinds[jsonType] + " isn't allowed here"
}
