package state

import (
	"iter"
	"slices"
	"strings"

	"berth/model"
	"berth/state/memdb"
)

// knownUser records that a user exists. The row is added with the user's first membership or API key, and deleted by
// RemoveUser.
//
// A service account has no row, since it exists only as long as its API key does. That also keeps workspace admins, who
// can create service accounts, from adding rows to this table.
type knownUser struct {
	Name string `cbor:"1,keyasint"`
	// IsOperator is true once the user, acting as a cluster admin, has created a workspace or a key for themselves.
	// It doesn't grant any access.
	IsOperator bool `cbor:"2,keyasint,omitempty"`
}

var knownUsers = newNameTable("users", func(u *knownUser) string { return u.Name })

func userExists(in memdb.Reader, name string) bool { return knownUsers.Get(in, "id", name) != nil }

// registerUser adds a user to knownUsers, unless the user is a service account. A cluster admin who registers
// themselves is marked as an operator, even if they already have a row.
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
// operator (see knownUser.IsOperator), who may run many teams' work under one name, as a portal does.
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

// PersonOf returns the person whose fair share of the cluster a user's runs count against. A service account maps to
// the person who sponsors its key, and a removed member ("former:NAME") maps to NAME. That way, nobody can get a fresh
// share by creating a key or leaving a workspace.
func PersonOf(in memdb.Reader, user string) string {
	user = strings.TrimPrefix(user, model.FormerUserPrefix)
	if k := keyOfServiceUser(in, user); k != nil && k.Sponsor != "" {
		return k.Sponsor
	}
	return user
}

// overdueRunsOf returns the runs that are or once were overdue, meaning that they waited in the queue long enough to
// preempt runs that overtake them. It covers every user name that belongs to the same person as user (see PersonOf).
func overdueRunsOf(in memdb.Reader, user string) (overdue []*model.Run) {
	person := PersonOf(in, user)
	names := []string{person, model.FormerUserPrefix + person}
	for k := range keys.Scan(in, "sponsor", person) {
		names = append(names, k.User)
	}

	for _, name := range names {
		overdue = slices.AppendSeq(overdue, runs.Scan(in, "overdue", name))
	}
	return overdue
}
