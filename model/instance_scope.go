package model

import "berth/internal/message"

// A scope is a namespace for job names, so that one user can have a job called "train" in two different projects. It's
// usually the source repository that the job was submitted from, and is stored in LocalFolder.Scope.

// ScopeHeader is the HTTP header that selects the scope in which a request's job names are looked up.
const ScopeHeader = "X-Berth-Scope"

// JobScope returns the scope that the instance's name belongs to, or "" if the name is visible from every scope. Names
// of interactive instances always are, because URLs and SSH hostnames don't include a scope.
func (i *Instance) JobScope() string {
	if i.Kind != KindJob {
		return ""
	}
	return i.LocalFolder.Scope
}

// ChildScope returns the scope for jobs that are submitted from inside the instance's container. Each array task and
// gang rank has a separate scope, because they all run the same code and would pick the same job names. The scope stays
// the same across restarts.
func (i *Instance) ChildScope() string {
	if !i.IsPart() {
		return i.ID
	}
	return i.JobID() + "_" + i.PartNumber()
}

// CanShareName reports whether two instances with the same owner are allowed to have the same name. They must come from
// different scopes, and at least one of them must be a job whose name is private to its scope.
func (i *Instance) CanShareName(other *Instance) bool {
	return i.LocalFolder.Scope != other.LocalFolder.Scope && i.JobScope() != other.JobScope()
}

// Ref returns how the user should refer to the instance on the command line: by name if that works, or else by ID.
func (i *Instance) Ref() string {
	if i.NeedsID {
		return i.ID
	}
	return i.Name
}

// WithID rewrites the berth commands suggested in a message so that they refer to the instance's job by ID instead of
// by name.
func (i *Instance) WithID(text string) string {
	return message.ReplaceName(text, i.JobName(), func(suffix string) string { return i.JobID() + suffix })
}
