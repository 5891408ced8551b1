package server

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/model/process"
	"berth/state"
)

// sshKey returns a public key that consists of a letter.
func sshKey(letter string) string {
	return "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIA" + strings.Repeat(letter, 42)
}

var annasKey, evesKey, rootsKey = sshKey("a"), sshKey("e"), sshKey("r")

// sshRig has a workspace default with the instances nb of anna, box of eve and own of root, and a workspace team
// with the instances nb and lab of anna. root isn't a member of the workspace default.
func sshRig(t *testing.T) (r *rig, anna, eve access.Principal) {
	t.Helper()
	r = newRig(t)
	anna, eve = r.twoMembers()
	team := decode[model.Workspace](t, r.request("POST", "workspaces", `{"slug":"team"}`), 201).ID
	r.As(model.RoleClusterAdmin, admin, &state.SetMember{Workspace: team, User: "anna", Role: model.RoleMember, New: true})
	for name, owner := range map[string]access.Principal{"nb": anna, "box": eve, "own": adminPrincipal} {
		r.createFor(owner, "default", name)
	}
	r.createFor(anna, "team", "nb")
	r.createFor(anna, "team", "lab")
	r.storeKey(anna, "default", annasKey)
	r.storeKey(anna, "team", annasKey)
	r.storeKey(eve, "default", evesKey)
	r.storeKey(adminPrincipal, "default", rootsKey)
	return r, anna, eve
}

func (r *rig) createFor(owner access.Principal, workspace, name string) {
	r.T.Helper()
	decode[model.Instance](r.T, r.requestAs(owner, "POST", "instances",
		fmt.Sprintf(`{"workspace":%q,"name":%q,"template":{"name":"demo"}}`, workspace, name)), 201)
}

func (r *rig) storeKey(as access.Principal, workspace, key string) model.SSHKey {
	r.T.Helper()
	return decode[model.SSHKey](r.T, r.requestAs(as, "POST", "workspaces/"+workspace+"/ssh-keys",
		fmt.Sprintf(`{"name":"k%d","public_key":%q}`, len(r.Callers), key)), 201)
}

// TestSSHLogins checks which instance a login name stands for, and who may enter.
func TestSSHLogins(t *testing.T) {
	r, _, eve := sshRig(t)
	check := func(key, login, want string) {
		t.Helper()
		_, inst, err := findSSHInstance(r.View(), r.api.newSSHClient("192.0.2.1:5", key), login)
		got := fmt.Sprint(err)
		if err == nil {
			got = inst.Name + " of " + inst.Owner + " in " + r.View().Workspace(inst.Workspace).Slug
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s with the key …%s: %s, not %s", login, key[len(key)-3:], got, want)
		}
	}
	check(annasKey, "lab", "lab of anna in team")
	check(annasKey, "nb", "Log in as nb.")
	check(annasKey, "nb.default", "nb of anna in default")
	check(annasKey, "nb.team", "nb of anna in team")
	check(annasKey, "box", "OWNER/INSTANCE")
	check(annasKey, "eve/box", "belongs to eve")
	check(annasKey, "none", `instance "none" not found`)
	check(evesKey, "box", "box of eve in default")
	check(evesKey, "lab", `instance "lab" not found`)
	check(evesKey, "lab.team", `instance "lab.team" not found`)
	check(rootsKey, "own", "own of root in default")
	decode[model.Instance](t, r.requestAs(eve, "POST", "instances", gangRequest), 201)
	check(evesKey, "train", "train-0 of eve in default")
	check(annasKey, "eve/train", "belongs to eve")
	check("ssh-ed25519 AAAA", "nb", "not found in any workspace")
	r.storeKey(eve, "default", annasKey) // so that anna enters an instance of eve by mistake
	check(annasKey, "box", "Log in as box.default")
	check(annasKey, "lab", "Log in as lab.team")
	check(annasKey, "lab.team", "lab of anna in team")
}

// TestSSHEndsWithTheKey checks that a connection ends when its key is deleted or when its user leaves the
// workspace, but not after other changes.
func TestSSHEndsWithTheKey(t *testing.T) {
	r, anna, eve := sshRig(t)
	run := r.View().InstanceByName(r.View().DefaultWorkspace().ID, "box").Run
	r.Place(run)
	r.SetPhase(run, model.PhaseRunning, "running")
	agent, began := r.withAgent(), make(chan context.Context)
	agent.exec = func(ctx context.Context, spec process.ExecSpec, _ process.ExecStreams) (int, error) {
		if !spec.SSH {
			t.Error("the process is no SSH server")
		}
		began <- ctx
		<-ctx.Done()
		return 0, ctx.Err()
	}
	ends := map[string]func(key string){
		"the deletion of the key": func(key string) { r.requestAs(eve, "DELETE", "workspaces/default/ssh-keys/"+key, "") },
		"the end of the membership": func(string) {
			r.As(model.RoleClusterAdmin, admin, &state.RemoveMember{Workspace: r.View().DefaultWorkspace().ID, User: "eve"})
		},
	}
	for _, what := range []string{"the deletion of the key", "the end of the membership"} { // the latter stops the instance
		key := sshKey("n")
		stored := r.storeKey(eve, "default", key)
		ended := make(chan error, 1)
		go func() { ended <- r.api.ServeSSH(t.Context(), "192.0.2.1:5", key, "box", process.ExecStreams{}) }()
		var ctx context.Context
		select {
		case ctx = <-began:
		case err := <-ended:
			t.Fatalf("%s: no connection: %v", what, err)
		}
		r.storeKey(anna, "default", sshKey(string(what[len(what)-1])))
		if ctx.Err() != nil {
			t.Errorf("%s: the connection has ended after the change of another key", what)
		}
		ends[what](stored.ID)
		if err := <-ended; err == nil {
			t.Errorf("%s: no error", what)
		}
	}
}

// TestUnknownSSHKeys checks that a client can't try keys without end.
func TestUnknownSSHKeys(t *testing.T) {
	r, _, eve := sshRig(t)
	r.storeKey(adminPrincipal, "team", evesKey)
	r.storeKey(eve, "default", rootsKey)
	for login, want := range map[string]string{"own.default": "root", "box.default": "eve"} {
		if user, err := r.api.FindSSHUser(t.Context(), "192.0.2.1:5", rootsKey, login); user != want || err != nil {
			t.Errorf("%s uses the limits of %q, %v, want %s", login, user, err, want)
		}
	}
	defer func() { // others at the same address aren't kept out
		if user, err := r.api.FindSSHUser(t.Context(), "192.0.2.1:5", annasKey, "nb"); user != "anna" || err != nil {
			t.Errorf("a key of anna belongs to %q, %v", user, err)
		}
	}()
	r.api = newAPI(t, r.Cluster, func(c *api.Config) { c.RequestsPerSecond = 1 })
	for range 100 {
		if _, err := r.api.FindSSHUser(t.Context(), "192.0.2.1:5", sshKey("n"), "nb"); model.CodeOf(err) == model.CodeTooManyRequests {
			return
		}
	}
	t.Error("a client can try 100 keys at once")
}

// TestSSHKeyOfALimitedKey checks that the gateway accepts an SSH key only for the addresses and the time of the API key
// that has stored it, also if another user has stored the same public key without limits.
func TestSSHKeyOfALimitedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, anna, eve := sshRig(t)
		run := r.View().InstanceByName(r.View().DefaultWorkspace().ID, "box").Run
		r.Place(run)
		r.SetPhase(run, model.PhaseRunning, "running")
		r.withAgent().exec = func(ctx context.Context, _ process.ExecSpec, _ process.ExecStreams) (int, error) {
			<-ctx.Done()
			return 0, nil
		}
		limited, key := r.key(`{"kind":"user","user":"eve","ttl_seconds":60,"allowed_ips":["192.0.2.1"]}`), sshKey("n")
		eve.Key = limited.ID
		r.storeKey(eve, "default", key)
		time.Sleep(time.Until(r.At))
		if user, err := r.api.FindSSHUser(t.Context(), "192.0.2.2:5", key, "box"); err == nil {
			t.Errorf("a client at another address is %s", user)
		}
		r.storeKey(anna, "team", key)
		serve := func(client string) error {
			return r.api.ServeSSH(t.Context(), client, key, "box.default", process.ExecStreams{})
		}
		if serve("192.0.2.2:5") == nil {
			t.Error("a client at another address has entered")
		}
		if err := serve("192.0.2.1:5"); err != nil || !time.Now().Equal(limited.ExpiresAt) {
			t.Errorf("the connection has ended at %s, want %s: %v", time.Now(), limited.ExpiresAt, err)
		}
		if serve("192.0.2.1:5") == nil {
			t.Error("an expired key has entered")
		}
	})
}
