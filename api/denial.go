package api

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/api/access"
	"berth/model"
	"berth/state"
)

// The state writes an audit record for each command that it rejects. But the API denies many requests before they
// become commands: a handler may check the caller first, a check only tries its commands, and some keys can't use a
// route at all. This file gets those requests into the audit log too.

// denialTimeout limits how long a denied request waits for its audit record.
const denialTimeout = 5 * time.Second

// changesNothingKey marks an operation in its metadata.
const changesNothingKey = "changes_nothing"

// ChangesNothing marks an operation that only reads although its method isn't GET, so that its denials aren't audited.
func ChangesNothing(op *huma.Operation) {
	if op.Metadata == nil {
		op.Metadata = map[string]any{}
	}
	op.Metadata[changesNothingKey] = true
}

// auditActionOf returns what the audit log calls a denied request for op, or "" if such requests aren't recorded.
func auditActionOf(op *huma.Operation) string {
	if op.Metadata[changesNothingKey] != nil {
		return ""
	}
	return strings.ReplaceAll(op.OperationID, "-", "_")
}

// objectError is an error that keeps track of the object that the caller was denied.
type objectError struct {
	error
	object model.Owned
}

func (e *objectError) Unwrap() error { return e.error }

// aboutObject adds to err, which may be nil, the object that it's about.
func aboutObject(object model.Owned, err error) error {
	if err == nil {
		return nil
	}
	return &objectError{err, object}
}

// auditDenials returns a handler that records the requests that handle denies under the given action.
func auditDenials[I, O any](
	action string, handle func(context.Context, *View, *I) (*O, error),
) func(context.Context, *View, *I) (*O, error) {
	return func(ctx context.Context, v *View, in *I) (*O, error) {
		out, err := handle(ctx, v, in)
		if model.CodeOf(err) != model.CodeDenied {
			return out, err
		}

		// The web UI sends a dry run for each edit of a form, and those ask for no change.
		if input, ok := any(in).(interface{ IsDryRun() bool }); !ok || !input.IsDryRun() {
			v.auditDenial(ctx, v.Caller, action, err)
		}
		return nil, err
	}
}

// AuditCallerError records a request that's denied because the caller's API key isn't meant for it. It ignores other
// errors from authentication, which don't say who the caller is. pattern is the route's http.ServeMux pattern.
func (s *Service) AuditCallerError(ctx context.Context, pattern string, err error) {
	if limited, ok := errors.AsType[*access.KeyLimitError](err); ok {
		s.auditDenial(ctx, limited.Caller, s.auditActions[pattern], err)
	}
}

// auditDenial records a request that was denied with err, unless the request only reads or already has a record.
func (s *Service) auditDenial(ctx context.Context, caller access.Principal, action string, err error) {
	req := RequestOf(ctx)
	opensConnection := req.Method == http.MethodGet && req.Header.Get("Upgrade") != "" // such as a terminal
	onlyReads := req.isReading() && !opensConnection
	if action == "" || onlyReads || req.deniedByState.Load() {
		return
	}

	denial := &state.RecordDenial{Action: action}
	if about, ok := errors.AsType[*objectError](err); ok {
		denial.Workspace = about.object.Ownership().Workspace
		switch object := about.object.(type) {
		case *model.Instance:
			denial.Target = object.ID
		case *model.Volume:
			denial.Target = object.ID
		case *model.Run:
			denial.Target = object.ID
		}
	}
	if denial.Target == "" {
		request := req.Method + " " + req.Path
		denial.Request = request[:min(len(request), model.MaxName)] // an escaped path is ASCII
	}
	s.proposeDenial(ctx, caller, denial)
}

// AuditRefusal records cmd as denied, without proposing it. It's for a request that's refused only after it has looked
// into somebody else's files.
func (v *View) AuditRefusal(ctx context.Context, cmd state.Command) {
	RequestOf(ctx).deniedByState.Store(true) // it needs no second record
	v.proposeDenial(ctx, v.Caller, v.DenialOf(cmd))
}

// proposeDenial writes the audit record of a denied request. The request is denied either way, so a failure is only
// logged.
func (s *Service) proposeDenial(ctx context.Context, caller access.Principal, denial *state.RecordDenial) {
	if cluster := s.Cluster.View().Cluster(); cluster == nil || cluster.Version < denial.SinceVersion() {
		return
	}

	// A client that hangs up must not avoid the record.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), denialTimeout)
	defer cancel()

	by := caller.StateCaller()
	by.RequestID = NewID()
	if _, err := s.Cluster.Propose(ctx, denial, by); model.CodeOf(err) != model.CodeDenied {
		s.Log.Warn("failed to audit a denied request", "user", caller.User, "action", denial.Action, "err", err)
	}
}
