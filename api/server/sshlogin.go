package server

import (
	"cmp"
	"context"
	"strings"

	"berth/api"
	"berth/api/native"
	"berth/cluster/connlimit"
	"berth/model"
	"berth/runtime/process"
	"berth/state"
)

// sshLogin is a user who has stored the SSH key of a connection in a workspace. The key gives access to the user's
// instances. If the user manages the workspace, the key gives access to all its instances.
type sshLogin struct{ key, user, workspace string }

func (l sshLogin) mayEnter(v state.View, inst *model.Instance) error {
	if !v.AuthorizedKeys(l.workspace, l.user).Contains(l.key) {
		return model.Errorf(model.CodeDenied, "the SSH key isn't stored any more")
	}
	if inst.Owner == l.user { // cluster admins own instances without being members
		return nil
	}
	return v.CheckOwner(state.Caller{Principal: l.user, Role: model.RoleMember, Workspace: l.workspace}, inst)
}

// FindSSHUser returns the user with a stored SSH key. Another server may have stored the key a moment ago, so
// FindSSHUser asks the leader for an unknown key. The rate limit of the client's address applies to such questions.
func (a *API) FindSSHUser(ctx context.Context, client, publicKey, loginName string) (user string, err error) {
	if user := userOfSSHKey(a.Cluster.View(), publicKey, loginName); user != "" {
		return user, nil
	}
	if err := a.Gate.CountRequest(connlimit.NameOfAddress(client)); err != nil {
		return "", err
	}
	if user := userOfSSHKey(a.Cluster.Current(ctx), publicKey, loginName); user != "" {
		return user, nil
	}
	return "", model.Errorf(model.CodeUnauthorized, "nobody has stored this SSH key")
}

// userOfSSHKey returns the user of the key who may enter the instance that loginName names. If there is no such
// instance, the result is any user with the key, or "" for an unknown key. The key alone can't decide whose limits a
// connection uses, because a user can store the public key of another user.
func userOfSSHKey(v state.View, publicKey, loginName string) string {
	if login, _, err := findSSHInstance(v, publicKey, loginName); err == nil {
		return login.user
	}
	for owner := range v.UsersOfSSHKey(publicKey) {
		return owner.User
	}
	return ""
}

// ServeSSH runs an SSH server for one client in the container of an instance. loginName is NAME or NAME.WORKSPACE.
// ServeSSH ends when the server has ended, when the key is deleted, or when its user may not enter the instance
// any more.
func (a *API) ServeSSH(ctx context.Context, publicKey, loginName string, streams process.ExecStreams) error {
	v := a.Cluster.Current(ctx)
	login, inst, err := findSSHInstance(v, publicKey, loginName)
	if err != nil {
		return err
	}
	run, agent, err := native.FindContainer(&api.View{View: v, Service: a.Service}, inst)
	if err != nil {
		return err
	}
	a.Streams.Add(1)
	defer a.Streams.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(a.Shutdown, cancel)()
	go func() {
		defer cancel()
		for v.Wait(ctx, state.TopicMembers, state.TopicAuthorizedKeys) == nil {
			if v = a.Cluster.View(); login.mayEnter(v, inst) != nil {
				return
			}
		}
	}()
	code, err := agent.Exec(ctx, run.ID, process.ExecSpec{SSH: true}, streams)
	if err == nil && code != 0 {
		err = model.Errorf(model.CodeInternal, "the SSH server in the container of %s has ended with exit code %d", inst.Name, code)
	}
	return err
}

// findSSHInstance finds the instance that a login name stands for. The workspace can be left out if one instance
// of this name accepts the key, and if the key belongs to one user: otherwise a user could store the public
// key of another user, who would then enter an instance of the first user by mistake.
func findSSHInstance(v state.View, publicKey, loginName string) (found sshLogin, inst *model.Instance, err error) {
	name, workspace, _ := strings.Cut(loginName, ".")
	users, names := map[string]bool{}, []string{}
	for owner := range v.UsersOfSSHKey(publicKey) {
		users[owner.User] = true
		w := v.Workspace(owner.Workspace)
		if w == nil || workspace != "" && workspace != w.Slug {
			continue
		}
		candidate := v.InstanceByName(w.ID, name)
		if candidate == nil {
			continue
		}
		login := sshLogin{publicKey, owner.User, w.ID}
		if refusal := login.mayEnter(v, candidate); refusal != nil {
			err = cmp.Or(err, refusal)
			continue
		}
		if inst != candidate {
			names = append(names, name+"."+w.Slug)
		}
		found, inst = login, candidate
	}
	switch {
	case len(names) > 1 || inst != nil && workspace == "" && len(users) > 1:
		return found, nil, model.Errorf(model.CodeInvalid, "%s isn't unique, because your SSH key is stored in several workspaces or by several users: log in as %s", loginName, strings.Join(names, " or "))
	case inst != nil:
		return found, inst, nil
	case err != nil:
		return found, nil, err
	}
	return found, nil, model.Errorf(model.CodeNotFound, "there is no instance %q in the workspaces in which your SSH key is stored: log in as INSTANCE or INSTANCE.WORKSPACE", loginName)
}
