package state

import (
	"testing"

	"berth/model"
	"berth/test/support/tier"
)

// applyByOldRules applies a command as a berthd would have proposed it that knew neither Caller.ChecksNames nor
// Caller.AuditsChanges.
func (w *world) applyByOldRules(cmd Command, by Caller) Result {
	w.index++
	return must(w.store.Apply(w.index, must(Encode(cmd, by, w.clock))))
}

// waysToUseName returns, for each path on which a name becomes a user's or gets costs, a command and its caller.
func waysToUseName(name string) map[string]func() (Command, Caller) {
	unixAccount := Caller{Principal: name, Role: model.RoleClusterAdmin}
	provider := Caller{Principal: IdentityProvider, Role: model.RoleClusterAdmin}
	return map[string]func() (Command, Caller){
		"member": func() (Command, Caller) {
			return &SetMember{Workspace: "w0", User: name, Role: model.RoleMember, New: true}, rootCaller
		},
		"key": func() (Command, Caller) {
			return &CreateKey{ID: "k", Kind: model.KeyUser, Hash: "h", User: name}, rootCaller
		},
		"own key": func() (Command, Caller) {
			return &CreateKey{ID: "k", Kind: model.KeyAdmin, Hash: "h"}, unixAccount
		},
		"own workspace": func() (Command, Caller) {
			return &CreateWorkspace{ID: "w1", Slug: "new"}, unixAccount
		},
		"own secret": func() (Command, Caller) {
			return &SetSecret{Name: "A", Workspace: "w0", Value: model.SealedSecret{Ciphertext: []byte{1}}}, unixAccount
		},
		"external run": func() (Command, Caller) {
			return &StartExternal{Run: "x", Workspace: "w0", User: name}, rootCaller
		},
		"provider's member": func() (Command, Caller) {
			return &SetProviderRole{User: name, Workspace: "w0", Role: model.RoleMember}, provider
		},
		"provider's admin": func() (Command, Caller) {
			return &SetProviderRole{User: name, Role: model.RoleClusterAdmin}, provider
		},
	}
}

// No path gives out a name that's a removed user's or looks like another user's. Older entries still do.
func TestNewUserNames(t *testing.T) {
	tier.Invariant(t)
	for name, want := range map[string]model.Code{
		"Bob": model.CodeConflict, "bob ": model.CodeConflict, "b\u200bob": model.CodeConflict, "Root": model.CodeConflict,
		"UNA": model.CodeConflict, "carla": model.CodeConflict, "Key-s1": model.CodeConflict, "gone": model.CodeConflict,
		" new": model.CodeInvalid, "Former:gone": model.CodeInvalid,
		"bobby": "", "Gone": "", "back": "",
	} {
		for way, build := range waysToUseName(name) {
			w := newWorld(t)
			w.play("init\nmember w0 bob\nmember w0 Carla\nissue s1 workspace workspace=w0 service\n" +
				"member w0 gone\nRemoveUser User=gone\nmember w0 back\nRemoveUser User=back\nReinstateUser User=back")
			w.apply(waysToUseName("una")["own secret"]()) // a Unix account, which has no membership or key

			var got model.Code
			if res := w.apply(build()); res.Err != nil {
				got = res.Err.Code
			}
			if got != want {
				t.Errorf("%s for %+q: got %q, want %q", way, name, got, want)
			}
			if want == "" {
				continue
			}

			if res := w.applyByOldRules(build()); res.Err != nil {
				t.Errorf("%s for %+q in an older entry: %v", way, name, res.Err)
			}
		}
	}
}

// Names that looked alike before the rule stay usable, also that of a Unix account that only owns an instance.
func TestSimilarNamesFromBeforeKeepWorking(t *testing.T) {
	w := newWorld(t)
	w.play("init\nmember w0 bob\nworkspace w1 name=team")
	unixAccount := Caller{Principal: "BOB", Role: model.RoleClusterAdmin}
	w.applyByOldRules(waysToUseName("Bob")["member"]())
	w.applyByOldRules(w.build(parseLine(t, "create i1")), unixAccount)

	for _, cmd := range []Command{
		&SetMember{Workspace: "w1", User: "Bob", Role: model.RoleMember, New: true},
		&BlockUser{Workspace: "w1", User: "bob", Blocked: true},
		&CreateKey{ID: "k", Kind: model.KeyUser, Hash: "h", User: "Bob"},
		w.build(parseLine(t, "create i2")),
		&RemoveUser{User: "Bob"},
	} {
		if res := w.apply(cmd, unixAccount); res.Err != nil {
			t.Errorf("%T: %v", cmd, res.Err)
		}
	}
}

// A reinstatement lasts for one return only, and no removal keeps root from the control socket.
func TestNameIsRetiredByEachRemoval(t *testing.T) {
	w := newWorld(t)
	w.play("init\nmember w0 bob\nRemoveUser User=bob\nReinstateUser User=bob\nmember w0 bob\nRemoveUser User=bob")
	if res := w.apply(waysToUseName("bob")["member"]()); res.Err == nil {
		t.Error("the name was given out after the second removal")
	}

	if res := w.apply(&RemoveUser{User: "root"}, Caller{Principal: "olga", Role: model.RoleClusterAdmin}); res.Err != nil {
		t.Fatal(res.Err)
	}
	if res := w.apply(waysToUseName("root")["own key"]()); res.Err != nil {
		t.Errorf("root after its removal: %v", res.Err)
	}
}
