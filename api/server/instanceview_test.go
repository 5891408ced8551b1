package server

import (
	"strings"
	"testing"

	"berth/api/access"
	"berth/internal/message"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// TestInstanceOnAFullDisk checks that a user learns why a running container stands still.
func TestInstanceOnAFullDisk(t *testing.T) {
	r := newRig(t)
	r.started("one")
	r.Report(model.Report{Ready: &model.Readiness{Reason: model.ReasonDiskFull, Text: message.New("the containers are frozen")}})
	inst := decode[model.Instance](t, r.request("GET", "instances/one", ""), 200)
	if inst.Status != model.StatusRunning || inst.Reason != model.ReasonDiskFull || !strings.Contains(inst.Message, "host1: the containers are frozen") {
		t.Errorf("%s (%s: %s)", inst.Status, inst.Reason, inst.Message)
	}
	if why := decode[model.Explanation](t, r.request("GET", "instances/one/explain", ""), 200); why.Reason != inst.Reason || why.Message != inst.Message {
		t.Errorf("explained as %s: %s", why.Reason, why.Message)
	}
	r.Report(model.Report{Ready: &model.Readiness{Ready: true}})
	if inst := decode[model.Instance](t, r.request("GET", "instances/one", ""), 200); inst.Reason == model.ReasonDiskFull {
		t.Errorf("with free space again: %s", inst.Message)
	}
}

// TestHoldersOfOtherWorkspaces checks that the message of a waiting instance names instances of other
// workspaces only to those who may see them.
func TestHoldersOfOtherWorkspaces(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	holder := r.started("merger")
	r.api.DescribeWait = func(v state.View, _ *model.Run, nameOf func(*model.Run) (name, owner string)) string {
		name, owner := nameOf(v.Run(holder.Run))
		return "the GPU is taken by " + name + " of " + owner
	}
	other := r.workspaceOf("anna", "other")
	anna := access.Principal{User: "anna", Role: model.RoleMember}
	decode[model.Instance](t, r.requestAs(anna, "POST", "instances", `{"name":"nb","workspace":"`+other+`","template":{"name":"demo"}}`), 201)
	for _, c := range []struct {
		as   access.Principal
		want string
	}{{anna, "the GPU is taken by  of "}, {adminPrincipal, "the GPU is taken by merger of root"}} {
		for _, path := range []string{"instances/nb", "instances/nb/explain", "instances/nb/wait?timeout=0s"} {
			a := r.requestAs(c.as, "GET", path, "", "X-Berth-Workspace", other)
			if a.Status != 200 || !strings.Contains(string(a.Body), `"message":"`+c.want+`"`) {
				t.Errorf("%s for %s: %d %s, want the message %q", path, c.as.User, a.Status, a.Body, c.want)
			}
		}
	}
}
