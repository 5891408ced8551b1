package state

import (
	"iter"
	"slices"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

// knownUser records that a user exists, from their first membership or API key until RemoveUser. Service accounts have
// no row, since they exist only as long as their key does. Workspace admins can create service accounts, so this also
// keeps them from adding rows here.
type knownUser struct {
	Name string `cbor:"1,keyasint"`
	// IsOperator is true once the user, acting as a cluster admin, has created a workspace or a key for themselves.
	// It doesn't grant any access.
	IsOperator bool `cbor:"2,keyasint,omitempty"`
}

var knownUsers = memdb.NewTable("users", func(u *knownUser) []byte { return memdb.Key(u.Name) })

func userExists(in memdb.Reader, name string) bool { return knownUsers.Get(in, "id", name) != nil }

// registerUser adds a user to knownUsers, unless it is a service account. A cluster admin who registers themselves is
// marked as an operator.
func (t *entryTx) registerUser(name string) {
	operator := name == t.env.Principal && t.env.isClusterAdmin()
	if !operator && userExists(t, name) {
		return
	}
	isServiceAccount := keyOfServiceUser(t, name) != nil
	if !isServiceAccount {
		knownUsers.Put(t, &knownUser{Name: name, IsOperator: operator})
	}
}

// IsIndividual reports whether a user name stands for the same person in every workspace. That isn't true of an
// operator, who may run many teams' work under one name, as a portal does.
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

// PersonOf returns the person whose fair share a user's runs count against. A service account maps to the person who
// sponsors its key, and a removed member ("former:NAME") maps to NAME. That way neither creating a key nor leaving a
// workspace earns a fresh share.
func PersonOf(in memdb.Reader, user string) string {
	user = strings.TrimPrefix(user, model.FormerUserPrefix)
	if k := keyOfServiceUser(in, user); k != nil && k.Sponsor != "" {
		return k.Sponsor
	}
	return user
}

// overdueRunsOf returns the runs that are or once were overdue, across every user name that belongs to the same person
// as user (see PersonOf).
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
