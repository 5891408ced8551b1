package model

import "berth/internal/message"

// ScopeHeader is the HTTP header that says which LocalFolder.Scope to look up a request's job names in.
const ScopeHeader = "X-Berth-Scope"

// JobScope returns the repository that the instance's name is private to, or "" if the name works everywhere. Names of
// interactive instances always work everywhere, because URLs and SSH hostnames don't include a repository.
func (i *Instance) JobScope() string {
	if i.Kind != KindJob {
		return ""
	}
	return i.LocalFolder.Scope
}

// ChildScope returns the scope of the jobs that the instance's container submits. Every task and rank has its own,
// because they all run the same code, which picks the same names. It stays the same across restarts.
func (i *Instance) ChildScope() string {
	if !i.IsPart() {
		return i.ID
	}
	return i.JobID() + "_" + i.PartNumber()
}

// CanShareName reports whether two instances with the same owner are allowed to have the same name.
func (i *Instance) CanShareName(other *Instance) bool {
	return i.LocalFolder.Scope != other.LocalFolder.Scope && i.JobScope() != other.JobScope()
}

// Ref returns the argument that selects the instance in the caller's commands.
func (i *Instance) Ref() string {
	if i.NeedsID {
		return i.ID
	}
	return i.Name
}

// WithID rewrites the commands in text to refer to the instance's job by ID instead of by name.
func (i *Instance) WithID(text string) string {
	return message.ReplaceName(text, i.JobName(), func(suffix string) string { return i.JobID() + suffix })
}
