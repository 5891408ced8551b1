package api

import (
	"context"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"berth/model"
	"berth/state"
)

// An object's ETag is its modify index: the index of the Raft log entry that last changed it. For write requests, this
// file only parses If-Match and If-None-Match. Package state checks the ETags when it applies the request's Raft
// command.

const (
	ifMatch     = "If-Match"
	ifNoneMatch = "If-None-Match"
	// maxETags limits the number of ETags in a header, because they end up in a log entry.
	maxETags = 64
)

// Conditional is a route option that adds support for If-Match and If-None-Match. Use it only if the operation does
// nothing but propose one command, and that command supports a state.Precondition. Write operations without this option
// reject these headers.
func Conditional(op *huma.Operation) {
	op.Parameters = append(op.Parameters, headerParameter(ifMatch,
		"apply the request only if the object has one of these ETags (* matches any); otherwise return 412"))
	if op.Method == http.MethodPut {
		op.Parameters = append(op.Parameters, headerParameter(ifNoneMatch,
			"set to * to apply the request only if the object doesn't exist; otherwise return 412"))
	}
}

func headerParameter(name, description string) *huma.Param {
	return &huma.Param{Name: name, In: "header", Description: description, Schema: &huma.Schema{Type: huma.TypeString}}
}

// withPrecondition wraps a write handler so that it saves the request's precondition for View.Propose. If the operation
// isn't Conditional, requests with a precondition are rejected instead.
func withPrecondition[I, O any](
	op *huma.Operation,
	handle func(context.Context, *View, *I) (*O, error),
) func(context.Context, *View, *I) (*O, error) {
	if op.Method == http.MethodGet {
		return handle
	}

	conditional := slices.ContainsFunc(op.Parameters, func(p *huma.Param) bool { return p.Name == ifMatch })
	return func(ctx context.Context, v *View, in *I) (*O, error) {
		req := RequestOf(ctx)
		match, err := parseETags(req.Header, ifMatch)
		if err != nil {
			return nil, err
		}
		noneMatch, err := parseETags(req.Header, ifNoneMatch)
		if err != nil {
			return nil, err
		}

		if match == nil && noneMatch == nil {
			return handle(ctx, v, in)
		}
		if conditional {
			req.precondition = &state.Precondition{Match: match, NoneMatch: noneMatch}
			return handle(ctx, v, in)
		}

		// The operation can't check a precondition. "If-Match: *" needs no check, though: it only requires that the
		// object exists, and every method but PUT already fails if it doesn't.
		onlyRequiresObject := noneMatch == nil && match.Any
		if onlyRequiresObject && req.Method != http.MethodPut {
			return handle(ctx, v, in)
		}
		return nil, model.Errorf(model.CodeVersionMismatch,
			"%s %s doesn't support conditional requests", req.Method, req.Path).
			Advise("Nothing was changed. Retry without If-Match and If-None-Match")
	}
}

// checkRead checks a read request's If-Match header against the object's modify index. If-None-Match is ignored on
// reads, because responses contain values, such as costs, that change while the index stays the same.
func (req *Request) checkRead(index uint64) error {
	if !req.isReading() {
		return nil
	}
	match, err := parseETags(req.Header, ifMatch)
	if err != nil {
		return err
	}
	return (&state.Precondition{Match: match}).Check(index)
}

var (
	// firstETag matches the first item in a list of ETags. A number doesn't have to be quoted, because quotes are
	// easily lost in a shell.
	firstETag = regexp.MustCompile(`^(?:(?:[Ww]/)?"([^"]*)"|(\d+))[ \t]*(?:,[ \t,]*|$)`)
	// ownETag matches an ETag issued by this API. Proxies that compress a response add a suffix such as -gzip.
	ownETag = regexp.MustCompile(`^(\d+)(?:[-;]+[a-z]+)*$`)
)

// parseETags returns the modify indexes in a header, or nil if the header is absent. Weak ETags are treated as strong,
// because proxies that compress a response make its ETag weak. An ETag that this API didn't issue matches no object.
func parseETags(h http.Header, name string) (*state.IndexSet, error) {
	lines := h.Values(name)
	if lines == nil {
		return nil, nil
	}

	text := strings.Trim(strings.Join(lines, ","), " \t,")
	if text == "*" {
		return &state.IndexSet{Any: true}, nil
	}

	set := &state.IndexSet{}
	rest := text
	for range maxETags {
		match := firstETag.FindStringSubmatch(rest)
		if match == nil {
			break
		}

		tag := match[1] + match[2] // the quoted and the unquoted form, of which at most one is set
		digits := ownETag.ReplaceAllString(tag, "$1")
		if index, err := strconv.ParseUint(digits, 10, 64); err == nil {
			set.Indexes = append(set.Indexes, index)
		}

		rest = rest[len(match[0]):]
		if rest == "" {
			return set, nil
		}
	}

	return nil, model.Errorf(model.CodeMalformed,
		`invalid %s header %.60q (expected * or up to %d ETags like "120")`, name, text, maxETags)
}
