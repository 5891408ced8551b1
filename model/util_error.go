package model

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"berth/internal/message"
)

// Code identifies a class of errors. Each HTTP API translates codes to its own status numbers;
// no other package knows HTTP.
type Code string

// The error codes. The codes in capitals come from admission: the check of limits and budgets before a run starts. They
// are listed in the order in which admission checks its rules.
const (
	CodeInvalid              Code = "invalid"      // a field has an invalid value; Error.Fields names the field
	CodeMalformed            Code = "malformed"    // the request can't be parsed
	CodeNotFound             Code = "not_found"    // the object doesn't exist, or the caller may not see it
	CodeExists               Code = "exists"       // the name is taken
	CodeConflict             Code = "conflict"     // the object's current state doesn't allow the request
	CodeDenied               Code = "denied"       // the caller lacks the permission
	CodeUnauthorized         Code = "unauthorized" // the request has no valid credentials
	CodeUnavailable          Code = "unavailable"  // a part that is needed doesn't work now, such as the leader: retry later
	CodeIdempotencyKeyReused Code = "idempotency_key_reused"
	CodeVersionMismatch      Code = "version_mismatch"  // the condition in If-Match or If-None-Match is false
	CodeTooManyRequests      Code = "too_many_requests" // the caller exceeds the request rate
	CodeInternal             Code = "internal_error"
	CodeRuleFailed           Code = "rule_failed"   // a bug in berthd has caused a panic; nothing was changed, and a retry fails too
	CodeMissingPrice         Code = "unpriced"      // a budget applies, and a requested resource has no price
	CodeCostTooHigh          Code = "cost_too_high" // a run outside of berth reports too high a cost for one of its steps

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

// The codes of a request that no node could ever run.
const (
	CodeGPUKindAbsent       Code = "gpu_kind_absent"
	CodeGPUCountImpossible  Code = "gpu_count_impossible"
	CodeResourcesImpossible Code = "resources_impossible"
	CodeGPUSharingOff       Code = "gpu_sharing_off"
	CodeShareAbsent         Code = "share_absent"
	CodeNoMatchingNode      Code = "no_matching_node" // the selector of the run, or the pools of its workspace, exclude each node that could run it
)

// IsImpossible reports whether no node of the cluster could ever run the request.
func (c Code) IsImpossible() bool {
	return slices.Contains([]Code{CodeGPUKindAbsent, CodeGPUCountImpossible, CodeResourcesImpossible, CodeGPUSharingOff, CodeShareAbsent, CodeNoMatchingNode}, c)
}

// budgetCodes say that a budget is used up.
var budgetCodes = []Code{CodeWorkspaceBudget, CodeUserBudget, CodeMonthlyBudget, CodeSpendingLimit, CodeJobBudget}

// AdmissionCodes are all the codes with which admission refuses a start.
var AdmissionCodes = slices.Concat(budgetCodes, []Code{
	CodeWorkspaceArchived, CodeKillSwitch, CodeUserBlocked, CodeMonthlyRuns, CodeConcurrency, CodeMissingPrice, CodeCostTooHigh,
})

// IsAdmission reports whether the code is a refusal of admission: a limit was reached, nothing
// is broken.
func (c Code) IsAdmission() bool {
	return slices.Contains(AdmissionCodes, c)
}

// IsOfBudget reports whether the code says that a budget is used up.
func (c Code) IsOfBudget() bool {
	return slices.Contains(budgetCodes, c)
}

// Error is the error type that packages and processes exchange.
type Error struct {
	Code         Code `json:"code" cbor:"1,keyasint"`
	message.Text `cbor:"2,keyasint,omitzero"`
	Fields       map[string]string `json:"fields,omitempty" cbor:"3,keyasint,omitempty" doc:"validation errors, keyed by field path"`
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

// limitText returns at most MaxText bytes, since messages quote requests and the state stores them.
func limitText(text string) string {
	if len(text) > MaxText {
		return strings.ToValidUTF8(text[:MaxText], "")
	}
	return text
}

// ErrorOf converts an error into the form for other processes: the first *Error in the chain of err if there is one.
func ErrorOf(err error) *Error {
	switch e, known := errors.AsType[*Error](err); {
	case err == nil || known:
		return e
	case errors.Is(err, context.Canceled):
		return Errorf(CodeUnavailable, "request canceled: %v", err)
	case errors.Is(err, context.DeadlineExceeded):
		return Errorf(CodeUnavailable, "request timed out: %v", err)
	}
	return &Error{Code: CodeInternal, Text: message.Of(err).Map(limitText)}
}

// CodeOf returns the code of the first *Error in the chain of err, CodeInternal if the chain
// has none, and "" for nil.
func CodeOf(err error) Code {
	if err == nil {
		return ""
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return CodeInternal
}

// NoticeHeader is the HTTP header with a message for people. The message says how the effect of a successful request
// differs from what was asked, for example that a key expires earlier.
const NoticeHeader = "X-Berth-Notice"
