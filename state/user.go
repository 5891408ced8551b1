package state

import (
	"iter"
	"slices"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

// knownUser holds a user's name from the first membership or API key until RemoveUser. Service accounts have no row:
// they exist as long as their key, so workspace admins can't add rows.
type knownUser struct {
	Name string `cbor:"1,keyasint"`
	// IsOperator is true once the user, as a cluster admin, has created a workspace or a key for herself. It grants no access.
	IsOperator bool `cbor:"2,keyasint,omitempty"`
}

var knownUsers = memdb.NewTable("users", func(u *knownUser) []byte { return memdb.Key(u.Name) })

func userExists(in memdb.Reader, name string) bool { return knownUsers.Get(in, "id", name) != nil }

func (t *entryTx) registerUser(name string) {
	isOperator := name == t.env.Principal && t.env.isClusterAdmin()
	if (isOperator || !userExists(t, name)) && keyOfProgram(t, name) == nil {
		knownUsers.Put(t, &knownUser{Name: name, IsOperator: isOperator})
	}
}

// IsIndividual reports whether a user is one person in all workspaces. An operator may instead run the work of many
// teams under one name, as a portal does.
func IsIndividual(in memdb.Reader, name string) bool {
	u := knownUsers.Get(in, "id", name)
	return u != nil && !u.IsOperator
}

// UserNames returns the sorted names of all users except service accounts.
func (v View) UserNames() iter.Seq[string] {
	return func(yield func(string) bool) {
		for u := range knownUsers.Scan(v, "id") {
			if !yield(u.Name) {
				return
			}
		}
	}
}

// PersonOf returns whose turns in the queue the runs of a user take. Neither a new service key nor a removal from a
// workspace makes a new person.
func PersonOf(in memdb.Reader, user string) string {
	user = strings.TrimPrefix(user, model.FormerUserPrefix)
	if k := keyOfProgram(in, user); k != nil && k.Sponsor != "" {
		return k.Sponsor
	}
	return user
}

// overdueRunsOf returns the runs that are or were overdue, of all users who have the same PersonOf as a user.
func overdueRunsOf(in memdb.Reader, user string) (all []*model.Run) {
	person := PersonOf(in, user)
	names := []string{person, model.FormerUserPrefix + person}
	for k := range keys.Scan(in, "sponsor", person) {
		names = append(names, k.User)
	}
	for _, name := range names {
		all = slices.AppendSeq(all, runs.Scan(in, "overdue", name))
	}
	return all
}
