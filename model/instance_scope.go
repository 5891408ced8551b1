package model

import "berth/internal/message"

// ScopeHeader is the HTTP header with the LocalFolder.Scope in which a request's job names are looked up.
const ScopeHeader = "X-Berth-Scope"

// JobScope returns the repository to which the instance's name is private, or "" if the name works everywhere. The
// names of interactive instances always do, because URLs and SSH host names have no repository.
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

// CanShareName reports whether two instances of one owner may have the same name.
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

// WithID replaces the name of the instance's job by its ID in the commands of a text.
func (i *Instance) WithID(text string) string {
	return message.ReplaceName(text, i.JobName(), func(suffix string) string { return i.JobID() + suffix })
}
