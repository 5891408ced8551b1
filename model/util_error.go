package model

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"berth/internal/message"
)

// Code identifies a class of errors. Each HTTP API maps codes to its own status codes, so no other package needs to
// know about HTTP.
type Code string

// The error codes.
const (
	CodeInvalid              Code = "invalid"      // the field named in Error.Fields has an invalid value
	CodeMalformed            Code = "malformed"    // the request can't be parsed
	CodeNotFound             Code = "not_found"    // the object doesn't exist, or the caller may not see it
	CodeExists               Code = "exists"       // the name is taken
	CodeConflict             Code = "conflict"     // the object's current state doesn't allow the request
	CodeDenied               Code = "denied"       // the caller doesn't have permission
	CodeUnauthorized         Code = "unauthorized" // the request has no valid credentials
	CodeUnavailable          Code = "unavailable"  // a component such as the leader is down, so retry later
	CodeIdempotencyKeyReused Code = "idempotency_key_reused"
	CodeVersionMismatch      Code = "version_mismatch"  // an If-Match or If-None-Match precondition failed
	CodeTooManyRequests      Code = "too_many_requests" // the caller exceeded the rate limit
	CodeInternal             Code = "internal_error"
	CodeRuleFailed           Code = "rule_failed"   // berthd panicked and changed nothing, and retrying won't help
	CodeMissingPrice         Code = "unpriced"      // a budget applies, but a requested resource has no price
	CodeCostTooHigh          Code = "cost_too_high" // a run outside the cluster reported too high a cost for one step

	// The uppercase codes come from admission, the check of limits and budgets before a run starts. They're listed in
	// the order in which admission checks them.

	CodeWorkspaceArchived Code = "WORKSPACE_ARCHIVED"
	CodeKillSwitch        Code = "KILL_SWITCH_ACTIVE"
	CodeUserBlocked       Code = "USER_BLOCKED"
	CodeWorkspaceBudget   Code = "WORKSPACE_DAILY_BUDGET_EXCEEDED"
	CodeUserBudget        Code = "USER_DAILY_BUDGET_EXCEEDED"
	CodeMonthlyBudget     Code = "MONTHLY_BUDGET_EXCEEDED"
	CodeSpendingLimit     Code = "SPENDING_LIMIT_EXCEEDED"
	CodeJobBudget         Code = "JOB_BUDGET_EXCEEDED"
	CodeMonthlyRuns       Code = "MONTHLY_RUN_LIMIT_EXCEEDED"
	CodeConcurrency       Code = "MAX_CONCURRENT_RUNS_EXCEEDED"
)

// The codes for a request that no node could ever run.
const (
	CodeGPUKindAbsent       Code = "gpu_kind_absent"
	CodeGPUCountImpossible  Code = "gpu_count_impossible"
	CodeResourcesImpossible Code = "resources_impossible"
	CodeGPUSharingOff       Code = "gpu_sharing_off"
	CodeShareAbsent         Code = "share_absent"
	// CodeImageIncompatible means that no suitable GPU meets the image's requirement (NodeImage.Requires).
	CodeImageIncompatible Code = "image_incompatible"
	// CodeNoMatchingNode means that the run's selector or its workspace's pools exclude every node that could run it.
	CodeNoMatchingNode Code = "no_matching_node"
)

// IsImpossible reports whether the code means that no node in the cluster could ever run the request.
func (c Code) IsImpossible() bool {
	return slices.Contains([]Code{
		CodeGPUKindAbsent, CodeGPUCountImpossible, CodeResourcesImpossible,
		CodeGPUSharingOff, CodeShareAbsent, CodeImageIncompatible, CodeNoMatchingNode,
	}, c)
}

// budgetCodes lists the codes that mean that a budget has run out.
var budgetCodes = []Code{CodeWorkspaceBudget, CodeUserBudget, CodeMonthlyBudget, CodeSpendingLimit, CodeJobBudget}

// AdmissionCodes lists every code with which admission can refuse to start a run.
var AdmissionCodes = slices.Concat(budgetCodes, []Code{
	CodeWorkspaceArchived, CodeKillSwitch, CodeUserBlocked, CodeMonthlyRuns, CodeConcurrency,
	CodeMissingPrice, CodeCostTooHigh,
})

// IsAdmission reports whether the code means that admission refused to start a run. Such an error indicates that a
// limit was reached, not that something is broken.
func (c Code) IsAdmission() bool {
	return slices.Contains(AdmissionCodes, c)
}

// IsAboutBudget reports whether the code means that a budget has run out.
func (c Code) IsAboutBudget() bool {
	return slices.Contains(budgetCodes, c)
}

// Error is the error type that's passed between berth's packages and processes.
type Error struct {
	Code         Code `json:"code" cbor:"1,keyasint"`
	message.Text `cbor:"2,keyasint,omitzero" text:"prose"`
	Fields       map[string]string `json:"fields,omitempty" cbor:"3,keyasint,omitempty" text:"problem" doc:"validation errors, keyed by field path"`
}

func (e *Error) Error() string { return string(e.Code) + ": " + e.Message }

// Errorf returns an Error with a formatted message.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Text: message.New(format, args...).Map(limitText)}
}

// Advise returns a copy of the error with advice. See [message.Text.Advise] for the format.
func (e *Error) Advise(format string, args ...any) *Error {
	return e.withText(e.Text.Advise(format, args...))
}

// withText returns a copy of the error with a different message.
func (e *Error) withText(text message.Text) *Error {
	return &Error{Code: e.Code, Text: text.Map(limitText), Fields: e.Fields}
}

// InvalidField returns an Error with CodeInvalid about one field.
func InvalidField(field, format string, args ...any) *Error {
	problem := limitText(fmt.Sprintf(format, args...))
	return &Error{
		Code:   CodeInvalid,
		Text:   message.Plain(field + ": " + problem),
		Fields: map[string]string{field: problem},
	}
}

// limitText truncates text to MaxText bytes, because messages quote user input and get stored in the cluster state.
func limitText(text string) string {
	if len(text) > MaxText {
		return strings.ToValidUTF8(text[:MaxText], "")
	}
	return text
}

// ErrorOf converts err to an *Error that can be sent to another process. If err's chain already contains an *Error,
// ErrorOf returns the first one. It returns nil if err is nil.
func ErrorOf(err error) *Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}

	switch {
	case errors.Is(err, context.Canceled):
		return Errorf(CodeUnavailable, "request canceled: %v", err)
	case errors.Is(err, context.DeadlineExceeded):
		return Errorf(CodeUnavailable, "request timed out: %v", err)
	}
	return &Error{Code: CodeInternal, Text: message.Of(err).Map(limitText)}
}

// CodeOf returns the code of the first *Error in err's chain. It returns CodeInternal if there is none, and "" if err
// is nil.
func CodeOf(err error) Code {
	if err == nil {
		return ""
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return CodeInternal
}

// NoticeHeader is the HTTP header that tells the user when a successful request did something other than what was
// asked, such as creating a key that expires sooner than requested.
const NoticeHeader = "X-Berth-Notice"
