package server

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/model/oci"
	"berth/state"
	"berth/test/support/tier"
)

func as(user string) access.Principal { return access.Principal{User: user, Role: model.RoleMember} }

// newTeamRig returns a rig with the members eve, bob and adam, who is an admin, and the id of their workspace.
func newTeamRig(t *testing.T) (*rig, string) {
	r := newRig(t)
	workspace := r.View().DefaultWorkspace().ID
	for user, role := range map[string]model.Role{"eve": model.RoleMember, "bob": model.RoleMember, "adam": model.RoleAdmin} {
		r.As(model.RoleClusterAdmin, admin, &state.SetMember{Workspace: workspace, User: user, Role: role, New: true})
	}
	return r, workspace
}

// TestRunsOfOthersDontNameImages checks that a member can't choose the image of others with a run of an own
// image, while the registry can't be reached.
func TestRunsOfOthersDontNameImages(t *testing.T) {
	tier.Invariant(t)
	r, workspace := newTeamRig(t)
	agent := r.withAgent()
	agent.resolve = func(model.ImageSource) (string, error) {
		return "", model.Errorf(model.CodeUnavailable, "it can't be reached")
	}
	stored := oci.Scope{Workspace: workspace, Owner: "eve"}.StoredName("docker.io/lab/train:1")
	agent.images = []model.NodeImage{{Reference: stored, Digest: digestOf("e")}}
	decode[api.Page[model.NodeImage]](t, r.requestAs(as("eve"), "POST", "images", "x", "Content-Type", api.BinaryType), 201)
	const body = `{"name":"%s","template":{"name":"demo"},"image":"lab/train:1"}`
	decode[model.Instance](t, r.requestAs(as("eve"), "POST", "instances", fmt.Sprintf(body, "one")), 201)
	all := append(agent.images, model.NodeImage{Reference: "evil.example/x:1", Digest: digestOf("e"), Pulled: true})
	r.Report(model.Report{Images: &all})
	wantProblem(t, r.requestAs(as("bob"), "POST", "instances", fmt.Sprintf(body, "two")), 422, model.CodeInvalid, "can't be reached")
	decode[model.Instance](t, r.requestAs(as("eve"), "POST", "instances", fmt.Sprintf(body, "three")), 201)
}

// TestImagesOfWorkspaces checks who may use, see and remove an image that a member has imported.
func TestImagesOfWorkspaces(t *testing.T) {
	tier.Invariant(t)
	r, workspace := newTeamRig(t)
	agent := r.withAgent()
	agent.imported = func() {} // store reports the images
	all := r.View().Node(nodeID).Images
	store := func(scope oci.Scope, character string) model.NodeImage {
		image := model.NodeImage{Reference: scope.StoredName("docker.io/library/demo:latest"), Digest: digestOf(character), Size: 1}
		all = append(all, image)
		r.Report(model.Report{Images: &all})
		agent.images = []model.NodeImage{image}
		return image
	}
	pinned := func(user, image string) string {
		t.Helper()
		inst := decode[model.Instance](t,
			r.requestAs(as(user), "POST", "instances", `{"name":"x","template":{"name":"demo"},"start":false,"image":"`+image+`"}`), 201)
		digest := r.View().Instance(inst.ID).Spec.ImageDigest
		r.request("DELETE", "instances/"+inst.ID, "")
		return digest
	}
	own := store(oci.Scope{Workspace: workspace, Owner: "eve"}, "e")
	imported := decode[api.Page[model.NodeImage]](t, r.requestAs(as("eve"), "POST", "images", "x", "Content-Type", api.BinaryType), 201)
	if imported.Items[0].Reference != "docker.io/library/demo:latest" {
		t.Errorf("imported %+v", imported.Items[0])
	}
	if got := pinned("eve", "demo"); got != own.Digest {
		t.Errorf("eve runs %s, want her image", got)
	}
	if got := pinned("bob", "demo"); got != digest {
		t.Errorf("bob runs %s, want the image of the cluster", got)
	}
	wantProblem(t, r.requestAs(as("bob"), "POST", "instances", `{"name":"x","template":{"name":"demo"},"image":"demo@`+own.Digest+`"}`), 422, model.CodeInvalid)

	shared := store(oci.Scope{Workspace: workspace}, "a")
	decode[api.Page[model.NodeImage]](t, r.requestAs(as("adam"), "POST", "images", "x", "Content-Type", api.BinaryType), 201)
	if got := pinned("bob", "demo"); got != shared.Digest {
		t.Errorf("bob runs %s, want the image of the workspace", got)
	}
	if got := pinned("eve", "demo"); got != own.Digest {
		t.Errorf("eve runs %s, want still her image", got)
	}
	list := func(p access.Principal) int {
		t.Helper()
		images := decode[api.Page[model.ImageOnNode]](t, r.requestAs(p, "GET", "images", ""), 200).Items
		if node := decode[model.Node](t, r.requestAs(p, "GET", "nodes/host1", ""), 200); len(node.Images) != len(images) {
			t.Errorf("%s sees %d images of the node, and %d in the list", p.User, len(node.Images), len(images))
		}
		for _, image := range images {
			if image.Owner == "eve" && (image.Digest != "") != (p.User == "eve") {
				t.Errorf("%s sees the digest %q of the image of eve", p.User, image.Digest)
			}
		}
		return len(images)
	}
	if n := list(as("bob")); n != len(all) {
		t.Errorf("bob sees %d images of %d", n, len(all))
	}
	if n := list(as("stranger")); n != len(all)-2 {
		t.Errorf("a user outside of the workspace sees %d images of %d", n, len(all))
	}
	r.workspaceOf("zoe", "other")
	wantProblem(t, r.requestAs(as("zoe"), "POST", "images?workspace=default", "x", "Content-Type", api.BinaryType), 404, model.CodeNotFound)
	wantProblem(t, r.requestAs(as("zoe"), "DELETE", "images?reference=demo&workspace=default", ""), 404, model.CodeNotFound)
	other := decode[model.Instance](t, r.requestAs(as("zoe"), "POST", "instances",
		`{"name":"x","workspace":"other","template":{"name":"demo"},"start":false,"image":"demo"}`), 201)
	if got := r.View().Instance(other.ID).Spec.ImageDigest; got != digest {
		t.Errorf("another workspace runs %s, want the image of the cluster", got)
	}
	const path = "images?reference=demo"
	wantProblem(t, r.requestAs(as("bob"), "DELETE", path, ""), 403, model.CodeDenied)
	wantProblem(t, r.requestAs(as("bob"), "DELETE", path+"&owner=eve", ""), 403, model.CodeDenied)
	wantProblem(t, r.requestAs(as("stranger"), "DELETE", path+"&owner=eve", ""), 404, model.CodeNotFound)
	for user, want := range map[string]model.NodeImage{"eve": own, "adam": shared} {
		if a := r.requestAs(as(user), "DELETE", path, ""); a.Status != 204 || agent.removed != want.Reference {
			t.Errorf("%s removes %s: %d %s", user, agent.removed, a.Status, a.Body)
		}
	}
	if r.View().ImageName(own.Reference) != nil || r.View().ImageName(shared.Reference) != nil {
		t.Error("the names stay after the removal")
	}
}

// TestImportAfterTheMembership checks that no image stays on a node if its user has left the workspace meanwhile.
func TestImportAfterTheMembership(t *testing.T) {
	r, workspace := newTeamRig(t)
	agent := r.withAgent()
	agent.images[0].Reference = oci.Scope{Workspace: workspace, Owner: "eve"}.StoredName("docker.io/lab/train:1")
	report := agent.imported
	agent.imported = func() {
		report()
		r.As(model.RoleClusterAdmin, admin, &state.RemoveMember{Workspace: workspace, User: "eve"})
	}
	wantProblem(t, r.requestAs(as("eve"), "POST", "images", "x", "Content-Type", api.BinaryType), 404, model.CodeNotFound)
	if agent.removed != agent.images[0].Reference {
		t.Errorf("the node removed %q, want the new image", agent.removed)
	}
}

// TestImportsOfAUser checks that a user with many workspaces can't occupy all imports of a node.
func TestImportsOfAUser(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		r, _ := newTeamRig(t)
		agent := r.withAgent()
		hold := make(chan struct{})
		var sending atomic.Int32
		agent.imported = func() {
			sending.Add(1)
			<-hold // then the requests fail, because no report comes
		}
		for _, user := range []string{"eve", "eve", "eve", "bob"} {
			go r.requestAs(as(user), "POST", "images", "x", "Content-Type", api.BinaryType)
		}
		synctest.Wait()
		if n := sending.Load(); n != 3 {
			t.Errorf("%d archives are sent at a time, want two of eve and one of bob", n)
		}
		close(hold)
		synctest.Wait()
	})
}

// TestImagesInManyWorkspaces checks that a user can't take the space for images of others with new workspaces.
func TestImagesInManyWorkspaces(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	anyone := model.CreationByAnyone
	r.As(model.RoleClusterAdmin, admin, &state.UpdateCluster{Creation: &anyone})
	agent := r.withAgent()
	var all []model.NodeImage
	agent.imported = func() { r.Report(model.Report{Images: &all}) }
	for i := range 5 {
		slug := fmt.Sprintf("own-%d", i)
		id := r.As(model.RoleMember, "eve", &state.CreateWorkspace{ID: "workspace-" + slug, Slug: slug}).Object
		agent.images = []model.NodeImage{{Reference: oci.Scope{Workspace: id}.StoredName("docker.io/lab/train:1"), Digest: digestOf("e")}}
		all = append(all, agent.images...)
		answer := r.requestAs(as("eve"), "POST", "images?workspace="+slug, "x", "Content-Type", api.BinaryType)
		if i < 4 {
			decode[api.Page[model.NodeImage]](t, answer, 201)
		} else {
			wantProblem(t, answer, 409, model.CodeConflict, "4 other workspaces")
		}
	}
}

// The node must know which images stay after their replacement, because those count for the limits.
func TestImportNamesNeededImages(t *testing.T) {
	r, workspace := newTeamRig(t)
	agent := r.withAgent()
	scope := oci.Scope{Workspace: workspace, Owner: "eve"}
	agent.images = []model.NodeImage{{Reference: scope.StoredName("docker.io/library/demo:latest"), Digest: digestOf("e"), Size: 1}}
	wantNeeded := func(digests ...string) {
		t.Helper()
		decode[api.Page[model.NodeImage]](t, r.requestAs(as("eve"), "POST", "images", "x", "Content-Type", api.BinaryType), 201)
		if got := *agent.needed.Load(); !slices.Equal(got, digests) {
			t.Errorf("the needed images are %v, want %v", got, digests)
		}
	}
	wantNeeded()
	decode[model.Instance](t, r.requestAs(as("eve"), "POST", "instances", `{"name":"x","template":{"name":"demo"}}`), 201)
	wantNeeded(digestOf("e"))
	r.request("DELETE", "instances/x", "")
	wantNeeded()
}

func TestReplacedImageStaysForAWaitingInstance(t *testing.T) {
	const name = "docker.io/library/demo:latest"
	r := newRig(t)
	agent := r.withAgent()
	importVersion := func(digest string) {
		agent.images = []model.NodeImage{{Reference: name, Digest: digest, Size: 1}}
		decode[api.Page[model.NodeImage]](t, r.request("POST", "images", "x", "Content-Type", api.BinaryType), 201)
	}
	importVersion(digestOf("a"))
	decode[model.Instance](t, r.request("POST", "instances", `{"name":"x","template":{"name":"demo"}}`), 201)
	importVersion(digestOf("b"))
	old := model.NodeImage{Reference: oci.ReplacedName(name, digestOf("a")), Digest: digestOf("a"), Size: 1}
	r.Report(model.Report{Images: new(append(agent.images, old))})
	if orders := r.View().NodeInstructions(nodeID).DeleteImages; len(orders) > 0 {
		t.Errorf("while the instance waits, the node has to delete %v", orders)
	}
	r.request("DELETE", "instances/x", "")
	if orders := r.View().NodeInstructions(nodeID).DeleteImages; !slices.Equal(orders, []string{old.Reference}) {
		t.Errorf("without the instance, the node has to delete %v", orders)
	}
}

// A new user can't run or delete the private images of a removed user with the same name. An admin can delete them.
func TestImagesOfARemovedUser(t *testing.T) {
	tier.Invariant(t)
	r, workspace := newTeamRig(t)
	agent, eve := r.withAgent(), as("eve")
	stored := oci.Scope{Workspace: workspace, Owner: "eve"}.StoredName("docker.io/lab/train:1")
	agent.images = []model.NodeImage{{Reference: stored, Digest: digestOf("e")}}
	decode[api.Page[model.NodeImage]](t, r.requestAs(eve, "POST", "images", "x", "Content-Type", api.BinaryType), 201)
	r.mustRequestAs(eve, "POST", "instances", `{"name":"old","template":{"name":"demo"},"start":false,"image":"lab/train:1"}`)
	r.mustRequestAs(eve, "DELETE", "instances/old", "")
	r.request("DELETE", "users/eve", "")
	r.request("POST", "users/eve/reinstate", "")
	decode[model.Member](t, r.request("POST", "workspaces/default/members", `{"user":"eve"}`), 201)

	for _, image := range []string{"lab/train:1", "lab/train@" + digestOf("e")} {
		wantProblem(t, r.requestAs(eve, "POST", "instances", `{"name":"x","template":{"name":"demo"},"image":"`+image+`"}`),
			422, model.CodeInvalid)
	}
	list := string(r.requestAs(eve, "GET", "images", "").Body)
	if strings.Contains(list, digestOf("e")) || !strings.Contains(list, "former:eve") {
		t.Errorf("want the image of former:eve without its digest: %s", list)
	}
	const path = "images?reference=lab/train:1"
	wantProblem(t, r.requestAs(eve, "DELETE", path, ""), 404, model.CodeNotFound)
	wantProblem(t, r.requestAs(eve, "DELETE", path+"&owner=eve", ""), 403, model.CodeDenied)
	wantProblem(t, r.requestAs(eve, "DELETE", path+"&owner=former:eve", ""), 403, model.CodeDenied)
	r.mustRequestAs(as("adam"), "DELETE", path+"&owner=former:eve", "")
	if agent.removed != stored || r.View().ImageName(stored) != nil {
		t.Errorf("the node has removed %q, and the name is %+v", agent.removed, r.View().ImageName(stored))
	}
}
