package transfer

// maxTasks limits the running tasks of one server, and with them its memory.
var maxTasks = map[kind]int{
	kindAwaitedMove: 16, kindMove: 8, kindRestore: 8, kindBackup: 4, kindDeletion: 4, kindCheck: 4,
	kindLogBackup: 8, kindResultsBackup: 4, kindOutputDeletion: 16, kindOutputCheck: 8,
}

// usage counts the running tasks in each scope.
type usage map[scope]int

// scope stands for all tasks of a kind, those with one end, or those between two ends.
type scope struct {
	kind  kind
	a, b  string
	limit int
}

// scopesOf gives one end half of the places, and a pair of ends a quarter. So a node or a bucket that hangs takes neither
// all places of the server, nor all places of another node.
func scopesOf(t task) []scope {
	all := maxTasks[t.kind]
	return []scope{
		{t.kind, "", "", all},
		{t.kind, t.from, "", all / 2},
		{t.kind, t.to, "", all / 2},
		{t.kind, min(t.from, t.to), max(t.from, t.to), all / 4},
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
