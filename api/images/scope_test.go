package images

import (
	"fmt"
	"testing"

	"berth/api"
	"berth/api/apitest"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

const labImage = "docker.io/lab/train:1"

func viewAs(c *apitest.Cluster, user string, role model.Role) *api.View {
	v := &api.View{View: c.View()}
	v.Caller.User, v.Caller.Role = user, role
	return v
}

// newLab returns a cluster with a workspace whose owner is boss, and whose members are ann and bob.
func newLab(t *testing.T) (c *apitest.Cluster, workspace string) {
	c = apitest.NewCluster(t)
	workspace = c.As(model.RoleClusterAdmin, "boss", &state.CreateWorkspace{Slug: "lab"}).Object
	for _, user := range []string{"ann", "bob"} {
		c.As(model.RoleClusterAdmin, "boss", &state.SetMember{Workspace: workspace, User: user, Role: model.RoleMember, New: true})
	}
	return c, workspace
}

// The digest of an image lets a caller run the image.
func TestWhoSeesADigest(t *testing.T) {
	c, w := newLab(t)
	n := &model.Node{Images: []model.NodeImage{{Reference: oci.Scope{Workspace: w, Owner: "ann"}.StoredName(labImage), Digest: apitest.Digest}}}
	for user, want := range map[string]string{"ann": apitest.Digest, "boss": apitest.Digest, "bob": ""} {
		if rows := Visible(viewAs(c, user, model.RoleMember), n); len(rows) != 1 || rows[0].Digest != want || rows[0].Owner != "ann" {
			t.Errorf("%s sees %+v", user, rows)
		}
	}
}

// A request that names an owner never removes the image of the cluster.
func TestRemovalScope(t *testing.T) {
	c, w := newLab(t)
	anns := oci.Scope{Workspace: w, Owner: "ann"}
	n := &model.Node{Images: []model.NodeImage{{Reference: labImage}, {Reference: anns.StoredName(labImage)}}}
	for owner, want := range map[string]oci.Scope{"": {}, "ann": anns, "bob": {}} {
		in := &removeImageInput{Scope: api.Scope{Workspace: w}, Reference: labImage, Owner: owner}
		got, err := removalScope(viewAs(c, "root", model.RoleClusterAdmin), n, []*model.Node{n}, in)
		if got != want || (err != nil) != (owner == "bob") {
			t.Errorf("the image of %q: %+v, %v", owner, got, err)
		}
	}
	c.Report(model.Report{Images: &[]model.NodeImage{{Reference: anns.StoredName(labImage), Digest: apitest.Digest}}})
	for scope, want := range map[oci.Scope]bool{anns: true, {Workspace: w}: false, {}: false} {
		if got := isOnOtherNode(c.View(), []*model.Node{{ID: "other"}}, &model.ImageName{Reference: scope.StoredName(labImage), Workspace: scope.Workspace}); got != want {
			t.Errorf("another node has the image in scope %+v: %t", scope, got)
		}
	}
}

// Only imports in other workspaces of the same creator count towards the limit.
func TestWorkspacesWithImages(t *testing.T) {
	c, n := apitest.NewCluster(t), &model.Node{}
	c.As(model.RoleClusterAdmin, "root", &state.UpdateCluster{Creation: new(model.CreationByAnyone)})
	create := func(creator string) string {
		return c.As(model.RoleMember, creator, &state.CreateWorkspace{Slug: fmt.Sprint("w", len(c.Callers))}).Object
	}
	own := create("ann")
	store := func(workspace string, pulled bool) error {
		n.Images = append(n.Images, model.NodeImage{Reference: oci.Scope{Workspace: workspace}.StoredName(labImage), Pulled: pulled})
		return checkWorkspaceLimit(viewAs(c, "ann", model.RoleMember), n, own)
	}
	for range maxWorkspacesPerUser - 1 {
		if err := store(create("ann"), false); err != nil {
			t.Fatal(err)
		}
	}
	for i, err := range []error{store(own, false), store(create("bob"), false), store(create("ann"), true)} {
		if err != nil {
			t.Errorf("image %d counts: %v", i, err)
		}
	}
	if store(create("ann"), false) == nil {
		t.Error("one workspace too many is allowed")
	}
}
