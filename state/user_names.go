package state

import (
	"strings"

	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
	"berth/state/username"
)

// Costs, fair share, limits, blocks and uploads are all kept under a user's name, so a name must stand for one person
// forever. A removed user's name isn't given out again unless a cluster admin reinstates that user, and a new name must
// not look like one that's in use. These rules apply to entries with Caller.ChecksNames.

// knownCaller records the name of someone who works on the cluster without a membership or an API key. That's a cluster
// admin with a Unix account or from the identity provider.
type knownCaller struct {
	Name string `cbor:"1,keyasint"`
}

// SinceVersion implements gate.Versioned.
func (*knownCaller) SinceVersion() uint64 { return 2 }

var knownCallers = newNameTable("callers", func(c *knownCaller) string { return c.Name })

// newNameTable returns a table of user names, whose index "folded" finds the names that look alike.
func newNameTable[T any](table string, nameOf func(*T) string) *memdb.Table[T] {
	return &memdb.Table[T]{
		Name: table,
		Indexes: []memdb.Index[T]{
			{Name: "id", Key: func(row *T) []byte { return memdb.Key(nameOf(row)) }},
			{Name: "folded", Key: func(row *T) []byte { return memdb.Key(username.Fold(nameOf(row)), nameOf(row)) }},
		},
	}
}

// rootUser is the name of root on the control socket. It's always in use, so that a cluster always has an admin.
const rootUser = "root"

// isNameInUse reports whether a name belongs to a current user, service account or cluster admin.
func isNameInUse(in memdb.Reader, name string) bool {
	return name == rootUser || userExists(in, name) || knownCallers.Get(in, "id", name) != nil ||
		keyOfServiceUser(in, name) != nil
}

// similarName returns a name in use that looks like name, or "" if there is none or name itself is in use.
func similarName(in memdb.Reader, name string) string {
	if isNameInUse(in, name) {
		return ""
	}

	folded := username.Fold(name)
	if isNameInUse(in, folded) {
		return folded
	}
	for u := range knownUsers.Scan(in, "folded", folded) {
		return u.Name
	}
	for c := range knownCallers.Scan(in, "folded", folded) {
		return c.Name
	}
	return ""
}

// CheckUserName returns an error if name isn't in use and can't be given to a new user.
func (v View) CheckUserName(name string) error {
	if err := checkNotRetired(v, name); err != nil {
		return err
	}

	err := checkSpelling(v, name)
	if err == nil {
		return nil
	}

	// A cluster admin may have worked under this name before there was a rule against it, and has no row to show for it.
	for inst := range memdb.ScanMentioning(instances, v, []string{name}, "id") {
		if inst.Owner == name {
			return nil
		}
	}
	return err
}

// checkNotRetired returns an error if name belonged to a user who was removed from the cluster, and who isn't back.
func checkNotRetired(in memdb.Reader, name string) error {
	removed := removedUsers.Get(in, "id", name, scopeCluster)
	if removed == nil || removed.IsReinstated || isNameInUse(in, name) {
		return nil
	}
	return model.Errorf(model.CodeConflict, "the name %s belongs to a user who was removed", name).
		Advise("A new person needs another name. If this is the same person, a cluster admin can let them back in: "+
			"`berth admin user reinstate %s`", model.ShellWord(name))
}

// checkSpelling returns an error if name isn't in use, and could be mistaken for another name.
func checkSpelling(in memdb.Reader, name string) error {
	if isNameInUse(in, name) {
		return nil
	}

	if similar := similarName(in, name); similar != "" {
		return model.Errorf(model.CodeConflict, "the name %q is too similar to that of user %q", name, similar).
			Advise("If this is the same person, use %s. Otherwise, choose another name", model.ShellWord(similar))
	}
	if username.HasHiddenCharacters(name) {
		return model.InvalidField("user", "%+q starts or ends with a space, or contains invisible characters", name)
	}
	if strings.HasPrefix(username.Fold(name), model.FormerUserPrefix) {
		return model.InvalidField("user", "the prefix %q is reserved for removed users", model.FormerUserPrefix)
	}
	return nil
}

// checkUserName must be called before a command gives something to a name that may be new.
func (t *entryTx) checkUserName(name string) error {
	if !t.env.ChecksNames {
		return nil
	}
	return t.view().CheckUserName(name)
}

// checkUserNameIn is like checkUserName for a name that w keeps costs or a block under. Such a name doesn't have to be
// a user's, since external runs can be attributed to anyone. A spelling that w has charged before stays valid.
func (t *entryTx) checkUserNameIn(w *model.Workspace, name string) error {
	if !t.env.ChecksNames {
		return nil
	}

	err := checkSpelling(t, name)
	if err == nil {
		return nil
	}
	for usage := range billing.UsageSums.Scan(t, "id", w.ID) {
		if usage.User == name {
			return nil
		}
	}
	return err
}

// registerCaller checks and records the caller's name if cmd creates something under it. Other commands are left
// alone, so that a cluster admin can manage the cluster whatever their Unix account is called.
func (t *entryTx) registerCaller(cmd Command) error {
	switch cmd.(type) {
	case *CreateInstance, *StartInstance, *RestartInstance, *StartExternal, *CreateWorkspace, *SetWorkspaceImageNames,
		*SetSecret, *AddAuthorizedKey, *AddTarget:
	default:
		return nil
	}

	name := t.env.Principal
	if !t.env.ChecksNames || name == "" || isNameInUse(t, name) {
		return nil
	}
	if err := t.checkUserName(name); err != nil {
		return err
	}

	knownCallers.Put(t, &knownCaller{Name: name})
	return nil
}

// ReinstateUser lets a removed user's name be used again, because the same person is coming back. They get their costs
// and blocks back, but nothing that the removal revoked or passed to "former:NAME".
type ReinstateUser struct {
	User string `cbor:"1,keyasint"`
}

// SinceVersion implements gate.Versioned.
func (*ReinstateUser) SinceVersion() uint64 { return 2 }

func (c *ReinstateUser) apply(t *entryTx) error {
	old := removedUsers.Get(t, "id", c.User, scopeCluster)
	if old == nil {
		return model.Errorf(model.CodeNotFound, "no user named %.80q was removed from the cluster", c.User).
			Advise("To list removals: `berth admin audit --action remove_user`")
	}

	t.result.Object = c.User
	if old.IsReinstated {
		return nil
	}

	reinstated := *old
	reinstated.IsReinstated = true
	removedUsers.Put(t, &reinstated)
	t.addEvent(model.Event{
		Type:    "user.reinstated",
		Object:  c.User,
		Message: c.User + " was reinstated by " + t.env.Principal,
	})
	return nil
}
