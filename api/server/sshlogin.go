package server

import (
	"cmp"
	"context"
	"iter"
	"strings"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/native"
	"berth/internal/connlimit"
	"berth/model"
	"berth/model/process"
	"berth/state"
)

// sshLogin is a user who has stored the SSH key of a connection in a workspace. The key gives access to the user's
// instances. If the user manages the workspace, the key gives access to all its instances.
type sshLogin struct{ user, workspace string }

// sshClient is a client of the SSH gateway, with the time at which the client has connected.
type sshClient struct {
	publicKey, ip string
	now           time.Time
}

func (a *API) newSSHClient(address, publicKey string) sshClient {
	return sshClient{publicKey, model.ClientIP(address), a.Now()}
}

// users returns the users and workspaces for which the client's key is valid.
func (c sshClient) users(v state.View) iter.Seq[*model.AuthorizedKeys] {
	return api.Filter(v.UsersOfSSHKey(c.publicKey), func(a *model.AuthorizedKeys) bool { return a.Find(c.publicKey).Admits(c.ip, c.now) })
}

// storedKey returns the user's key with the client's public key; nil when there is none.
func (l sshLogin) storedKey(v state.View, c sshClient) *model.SSHKey {
	return v.AuthorizedKeys(l.workspace, l.user).Find(c.publicKey)
}

// mayEnter returns an error if the user may not enter an instance from this client.
func (l sshLogin) mayEnter(v state.View, c sshClient, inst *model.Instance) error {
	if k := l.storedKey(v, c); k == nil || !k.Admits(c.ip, c.now) {
		return model.Errorf(model.CodeDenied, "this SSH key is no longer valid")
	}
	if inst.Owner == l.user { // cluster admins own instances without being members of the workspace
		return nil
	}
	return v.CheckOwner(state.Caller{Principal: l.user, Role: model.RoleMember, Workspace: l.workspace}, inst)
}

// FindSSHUser returns the user with a stored SSH key. Another server may have stored the key a moment ago, so
// FindSSHUser asks the leader for an unknown key. The rate limit of the client's address applies to such questions.
func (a *API) FindSSHUser(ctx context.Context, client, publicKey, loginName string) (user string, err error) {
	if user := userOfSSHKey(a.Cluster.View(), a.newSSHClient(client, publicKey), loginName); user != "" {
		return user, nil
	}
	if err := a.Gate.CountRequest(connlimit.NameOfAddress(client)); err != nil {
		return "", err
	}
	if user := userOfSSHKey(a.Cluster.Current(ctx), a.newSSHClient(client, publicKey), loginName); user != "" {
		return user, nil
	}
	return "", model.Errorf(model.CodeUnauthorized, "SSH key is unknown, expired or not allowed from this address")
}

// userOfSSHKey returns the user of the key who may enter the instance that loginName names. If there is no such
// instance, the result is any user with the key, or "" for an unknown key. The key alone can't decide whose limits a
// connection uses, because a user can store the public key of another user.
func userOfSSHKey(v state.View, c sshClient, loginName string) string {
	if login, _, err := findSSHInstance(v, c, loginName); err == nil {
		return login.user
	}
	for owner := range c.users(v) {
		return owner.User
	}
	return ""
}

// ServeSSH runs an SSH server for one client in the container of an instance. loginName is [OWNER/]NAME[.WORKSPACE].
// ServeSSH ends when the server has ended, when the key expires or is deleted, or when its user may not enter the
// instance any more.
func (a *API) ServeSSH(ctx context.Context, client, publicKey, loginName string, streams process.ExecStreams) error {
	v, c := a.Cluster.Current(ctx), a.newSSHClient(client, publicKey)
	login, inst, err := findSSHInstance(v, c, loginName)
	if err != nil {
		return err
	}
	run, agent, err := native.FindContainer(&api.View{View: v, Service: a.Service}, inst)
	if err != nil {
		return err
	}
	caller := access.Principal{User: login.user, Role: model.RoleMember, Workspace: login.workspace}
	if err := a.Gate.RecordEntering(ctx, caller, inst.ID, state.EnterBySSH); err != nil {
		return err
	}
	a.Streams.Add(1)
	defer a.Streams.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(a.Shutdown, cancel)()
	if end := login.storedKey(v, c).ExpiresAt; !end.IsZero() {
		defer time.AfterFunc(end.Sub(c.now), cancel).Stop()
	}
	go func() {
		defer cancel()
		for v.Wait(ctx, state.TopicMembers, state.TopicAuthorizedKeys) == nil {
			v = a.Cluster.View()
			if login.mayEnter(v, c, inst) != nil {
				return
			}
		}
	}()
	code, err := agent.Exec(ctx, run.ID, process.ExecSpec{SSH: true}, streams)
	if err == nil && code != 0 {
		err = model.Errorf(model.CodeInternal, "SSH server in %s exited with code %d", inst.Name, code)
	}
	return err
}

// findSSHInstance finds the instance that a login name stands for. The workspace can be left out if one instance
// of this name accepts the key, and if the key belongs to one user: otherwise a user could store the public
// key of another user, who would then enter an instance of the first user by mistake.
func findSSHInstance(v state.View, c sshClient, loginName string) (found sshLogin, inst *model.Instance, err error) {
	colleague, name := model.SplitOwnedRef(loginName)
	name, workspace, _ := strings.Cut(name, ".")
	users, names := map[string]bool{}, []string{}
	for owner := range c.users(v) {
		users[owner.User] = true
		w := v.Workspace(owner.Workspace)
		if w == nil || workspace != "" && workspace != w.Slug {
			continue
		}
		named, ambiguity := state.Lookup{Workspace: w.ID, User: owner.User}.Find(v, model.OwnedRef(colleague, name))
		if ambiguity != nil && colleague == "" {
			err = model.Errorf(model.CodeConflict, "%s is ambiguous: several repositories use that name", name).
				Advise("Run `berth ssh %s` in the job's directory", name)
		}
		candidate := state.FirstRank(v, named)
		if candidate == nil {
			continue
		}
		login := sshLogin{owner.User, w.ID}
		if refusal := login.mayEnter(v, c, candidate); refusal != nil {
			err = cmp.Or(err, refusal)
			continue
		}
		if inst != candidate {
			names = append(names, strings.TrimSuffix(loginName, "."+workspace)+"."+w.Slug)
		}
		found, inst = login, candidate
	}
	needsWorkspace := inst != nil && workspace == "" && len(users) > 1
	switch {
	case len(names) > 1 || needsWorkspace:
		return found, nil, model.Errorf(model.CodeInvalid,
			"%s is ambiguous: your SSH key is registered in multiple workspaces or to multiple users", loginName).
			Advise("Log in as %s", strings.Join(names, " or "))
	case inst != nil:
		return found, inst, nil
	case err != nil:
		return found, nil, err
	}
	return found, nil, model.Errorf(model.CodeNotFound,
		"instance %q not found in any workspace that has your SSH key", loginName).
		Advise("Log in as INSTANCE, INSTANCE.WORKSPACE or OWNER/INSTANCE")
}
