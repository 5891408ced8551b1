package daemon

import (
	"berth/api/client"
	"berth/model"
)

// As returns a client that acts as the given user with the given role. It creates the user's API key with [Daemon.Key].
func (d *Daemon) As(user string, role model.Role) *client.Client {
	d.T.Helper()
	return d.WithKey(d.Key(user, role))
}

// WithKey returns a client that sends an API key.
func (d *Daemon) WithKey(key string) *client.Client {
	d.T.Helper()
	c, err := client.New(client.Options{Addr: "http://" + d.HTTP, Token: key})
	if err != nil {
		d.T.Fatal(err)
	}
	d.T.Cleanup(c.Close)
	return c
}

// Key adds a user to the default workspace with the given role, and returns an API key for that user. For
// model.RoleClusterAdmin, it returns an admin key and doesn't add the user to any workspace.
func (d *Daemon) Key(user string, role model.Role) string {
	d.T.Helper()
	request := model.CreateKeyRequest{Kind: model.KeyUser, User: user}
	if role == model.RoleClusterAdmin {
		request.Kind = model.KeyAdmin
	} else {
		member := model.AddMemberRequest{User: user, Role: role}
		if _, err := d.Client.Members("default").Create(d.T.Context(), member); err != nil {
			d.T.Fatal(err)
		}
	}

	key, err := d.Client.CreateKey(d.T.Context(), request)
	if err != nil {
		d.T.Fatal(err)
	}
	return key.Secret
}
