package transfer

import "berth/model"

// maxDiskTasks and maxStreamTasks limit the running tasks of one server for each kind of subject, and with them its memory.
var (
	maxDiskTasks = map[kind]int{
		kindAwaitedMove: 16,
		kindMove:        8,
		kindRestore:     8,
		kindBackup:      4,
		kindDeletion:    4,
		kindCheck:       4,
	}
	maxStreamTasks = map[kind]int{kindBackup: 8, kindDeletion: 16, kindCheck: 8}
)

// usage counts the running tasks in each scope.
type usage map[scope]int

// scope stands for all tasks of a kind, those with one end, or those between two ends.
type scope struct {
	kind  kind
	of    model.SubjectKind
	a, b  string
	limit int
}

// scopesOf gives one end half of the places, and a pair of ends a quarter. So a node or a bucket that hangs takes neither
// all places of the server, nor all places of another node.
func scopesOf(t task) []scope {
	all := maxStreamTasks[t.kind]
	if t.subject.IsDisk() {
		all = maxDiskTasks[t.kind]
	}
	return []scope{
		{t.kind, t.subject.Kind, "", "", all},
		{t.kind, t.subject.Kind, t.from, "", all / 2},
		{t.kind, t.subject.Kind, t.to, "", all / 2},
		{t.kind, t.subject.Kind, min(t.from, t.to), max(t.from, t.to), all / 4},
	}
}

func (u usage) add(t task) {
	for _, s := range scopesOf(t) {
		u[s]++
	}
}

func (u usage) hasRoomFor(t task) bool {
	for _, s := range scopesOf(t) {
		if u[s] >= s.limit {
			return false
		}
	}
	return true
}
