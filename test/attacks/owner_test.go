package attacks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"berth/api/client"
	"berth/model"
	"berth/model/process"
	"berth/test/support/daemon"
	"berth/test/support/tier"
)

// waysIn are all ways to the contents of the instance nb.
var waysIn = map[string]func(context.Context, *client.Client) error{
	"exec": func(ctx context.Context, c *client.Client) error {
		code, err := c.Exec(ctx, "anna/nb", process.ExecSpec{Command: []string{"cat", "/data/secret"}}, process.ExecStreams{Stdout: io.Discard})
		if err == nil && code != 0 {
			err = fmt.Errorf("exit code %d", code)
		}
		return err
	},
	"logs": func(ctx context.Context, c *client.Client) error {
		return c.Logs(ctx, "anna/nb", client.LogOptions{}, io.Discard)
	},
	"copy from": func(ctx context.Context, c *client.Client) error {
		return c.CopyFrom(ctx, "anna/nb", "/data", io.Discard)
	},
	"copy to": func(ctx context.Context, c *client.Client) error {
		return c.CopyTo(ctx, "anna/nb", "/data", bytes.NewReader(make([]byte, 1024))) // an empty archive
	},
	"forward": func(ctx context.Context, c *client.Client) error {
		conn, err := c.Forward(ctx, "anna/nb", 8080)
		if err == nil {
			err = conn.Close()
		}
		return err
	},
	"access": func(ctx context.Context, c *client.Client) error {
		_, err := c.InstanceAccess(ctx, "anna/nb")
		return err
	},
}

// wantDenied requires that a request was refused, with the name of the object's owner.
func wantDenied(t *testing.T, what string, err error) {
	t.Helper()
	if model.CodeOf(err) != model.CodeDenied || !strings.Contains(err.Error(), "belongs to anna") {
		t.Errorf("%s by another member: %v", what, err)
	}
}

// TestOwnerDecides checks that a member reaches neither the instance of another member nor its
// volume, also after the deletion of the instance. The owner and an admin do.
func TestOwnerDecides(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	d.CreateTemplate(model.Template{Name: "lab", Spec: model.Spec{VolumePath: "/data", Command: daemon.Shell("echo hello; httpd -p 127.0.0.1:8080; sleep 1000")}})
	anna, eve, adam := d.As("anna", model.RoleMember), d.As("eve", model.RoleMember), d.As("adam", model.RoleAdmin)
	ctx := t.Context()
	if _, err := anna.Instances.Create(ctx, daemon.NewInstance("nb", "lab", 0)); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("nb", "running")
	d.Execute("nb", "echo precious >/data/secret; sync")

	for what, enter := range waysIn {
		wantDenied(t, what, enter(ctx, eve))
		if err := errors.Join(enter(ctx, anna), enter(ctx, adam)); err != nil {
			t.Errorf("%s by the owner and by an admin: %v", what, err)
		}
	}
	for what, change := range map[string]func(context.Context, string) (*model.Instance, error){
		"stop": eve.StopInstance, "start": eve.StartInstance, "restart": eve.RestartInstance, "delete": eve.DeleteInstance,
	} {
		_, err := change(ctx, "anna/nb")
		wantDenied(t, what, err)
	}
	inst, err := anna.DeleteInstance(ctx, "nb")
	if err != nil {
		t.Fatal(err)
	}
	d.Eventually("the container is gone", func(ctx context.Context) error {
		run, err := d.Client.Runs.Get(ctx, inst.Run)
		if err == nil && (!run.Phase.IsTerminal() || d.State().Run(run.ID).Unreleased) {
			err = fmt.Errorf("the run is %s", run.Phase)
		}
		return err
	})
	volumes, err := eve.Volumes.List(ctx, client.ListOptions{})
	if err != nil || len(volumes.Items) != 1 {
		t.Fatalf("volumes %+v: %v", volumes, err)
	}
	volume := volumes.Items[0].ID
	loot := daemon.NewInstance("loot", "lab", 0)
	loot.Volume = volume
	_, err = eve.Instances.Create(ctx, loot)
	wantDenied(t, "a new instance with the volume", err)
	wantDenied(t, "the deletion of the volume", eve.Volumes.Delete(ctx, volume))
	_, err = eve.Volumes.Keep(ctx, volume, model.KeepRequest{Undo: true})
	wantDenied(t, "a shorter storage policy", err)

	if _, err := anna.Instances.Create(ctx, loot); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("loot", "running")
	if got := d.Execute("loot", "cat /data/secret"); got != "precious" {
		t.Errorf("the owner finds %q on her volume", got)
	}
}

// TestAdminEndsNoWorkspace checks that an admin can't end the workspace of an owner, and that
// members read no events about logins, tokens and keys.
func TestAdminEndsNoWorkspace(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	ctx := t.Context()
	adam := d.As("adam", model.RoleMember)
	if _, err := d.Client.Workspaces.Create(ctx, model.CreateWorkspaceRequest{Slug: "team"}); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Client.Members("team").Create(ctx, model.AddMemberRequest{User: "adam", Role: model.RoleAdmin}); err != nil {
		t.Fatal(err)
	}
	_, archiveErr := adam.Workspaces.Do(ctx, "team", "archive")
	for _, err := range []error{archiveErr, adam.Workspaces.Delete(ctx, "team")} {
		if model.CodeOf(err) != model.CodeDenied || !strings.Contains(err.Error(), "only a workspace owner") {
			t.Errorf("an admin ends a workspace: %v", err)
		}
	}
	if w, err := d.Client.Workspaces.Get(ctx, "team"); err != nil || w.IsArchived() {
		t.Errorf("the workspace is %+v: %v", w, err)
	}

	if _, err := d.Client.Registries.Put(ctx, "registry.lab", model.SetRegistryLoginRequest{Username: "robot", Password: "secret"}); err != nil {
		t.Fatal(err)
	}
	for e, err := range client.All(ctx, adam.Events, client.ListOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(e.Type, "registry.") || strings.HasPrefix(e.Type, "token.") || strings.HasPrefix(e.Type, "key.") {
			t.Errorf("a member reads %+v", e)
		}
	}
}
