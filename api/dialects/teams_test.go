package dialects_test

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/api/dialects"
	"berth/api/server"
	"berth/model"
	"berth/state"
)

// teamsRig has the workspaces red, blue and green. The user "owner" is a member of red and blue, and has an instance,
// an external run, an SSH key and an API key in both. In paths and bodies, words such as BLUE_RUN stand for their ids.
type teamsRig struct {
	*rig
	ids []string // pairs of word and id
}

func newTeamsRig(t *testing.T) *teamsRig {
	r := &teamsRig{rig: newRig(t)}
	r.request("POST", "workspaces", `{"slug":"green"}`)
	r.ids = []string{"CLUSTER", r.View().Cluster().ID}
	for _, slug := range []string{"red", "blue"} {
		w := r.team(slug)
		for _, c := range [][3]string{
			{"INSTANCE", "/v1/workspaces", strings.Replace(exalsiusBody, "one", "in-"+slug, 1)}, {"RUN", "/v1/runs/", `{}`},
			{"SSH", "/v1/management/ssh-keys", sshKeyBody(testPublicKey)}, {"KEY", "/compute/v1/admin/api-keys", `{"name":"ci"}`},
		} {
			a := r.send(memberPrincipal("owner"), "POST /w/"+slug+c[1], c[2])
			id := regexp.MustCompile(`id":"([^"]+)"`).FindSubmatch(a.Body)
			if id == nil {
				t.Fatalf("%s: %d %s", c[1], a.Status, a.Body)
			}
			r.ids = append(r.ids, strings.ToUpper(slug)+"_"+c[0], string(id[1]))
		}
		r.ids = append(r.ids, strings.ToUpper(slug)+"_ID", w.ID)
	}
	return r
}

func (r *teamsRig) expand(text string) string { return strings.NewReplacer(r.ids...).Replace(text) }

func (r *teamsRig) send(who access.Principal, request, body string, header ...string) testResponse {
	method, path, _ := strings.Cut(r.expand(request), " ")
	return r.requestAs(who, method, path, r.expand(body), header...)
}

// want checks the status of a response. The body must have each of the parts, and no part that begins with "!".
func (r *teamsRig) want(a testResponse, what string, status int, parts ...string) {
	r.T.Helper()
	isRight := a.Status == status
	for _, part := range parts {
		text, absent := strings.CutPrefix(r.expand(part), "!")
		isRight = isRight && strings.Contains(string(a.Body), text) != absent
	}
	if !isRight {
		r.T.Errorf("%s: %d %s, want %d with %q", what, a.Status, a.Body, status, parts)
	}
}

// Without a choice, lists have the objects of all workspaces. With /w/red they have only those of red, also for cluster
// admins, and the objects of blue can't be found by their ids.
func TestWorkspaceInTheAddress(t *testing.T) {
	r := newTeamsRig(t)
	for _, who := range []access.Principal{memberPrincipal("owner"), adminPrincipal} {
		lists := map[string]string{
			"/v1/workspaces": "INSTANCE", "/v1/runs/": "RUN", "/api/v1/workspaces/": "ID", "/compute/v1/admin/workspaces": "ID", "/compute/v1/admin/api-keys": "KEY",
			"/berth/v1/workspaces": "ID", "/berth/v1/instances?workspace=*": "INSTANCE",
			"/berth/v1/keys": "KEY", "/berth/v1/events?limit=500": "ID", "/berth/v1/audit": "ID",
		}
		if who.User == "owner" {
			lists["/v1/management/ssh-keys"] = "SSH"
		}
		for path, kind := range lists {
			r.want(r.send(who, "GET "+path, ""), path, 200, "RED_"+kind, "BLUE_"+kind)
			r.want(r.send(who, "GET /w/red"+path, ""), "/w/red"+path, 200, "RED_"+kind, "!BLUE_"+kind)
			r.want(r.send(who, "GET /w/BLUE_ID"+path, ""), "/w/ID"+path, 200, "!RED_"+kind, "BLUE_"+kind)
			r.want(r.send(who, "GET /w/pink"+path, ""), "/w/pink"+path, 404, `workspace \"pink\" not found`)
		}
		for request, status := range map[string]int{
			"GET /v1/workspace/BLUE_INSTANCE": 404, "DELETE /v1/workspace/BLUE_INSTANCE": 404,
			"POST /v1/workspace/BLUE_INSTANCE/stop": 404, "GET /v1/runs/BLUE_RUN": 404,
			"DELETE /v1/management/ssh-key/BLUE_SSH": 404, "DELETE /api/v1/workspaces/BLUE_ID": 403, "POST /compute/v1/admin/workspaces/BLUE_ID/archive": 404,
			"POST /compute/v1/admin/api-keys/BLUE_KEY/revoke": 404, "DELETE /berth/v1/instances/BLUE_INSTANCE": 404, "DELETE /berth/v1/keys/BLUE_KEY": 404,
			"POST /berth/v1/keys/BLUE_KEY/rotate": 404, "GET /berth/v1/usage?workspace=blue": 404,
		} {
			r.want(r.send(who, strings.Replace(request, " ", " /w/red", 1), ""), request, status)
		}
		r.want(r.send(who, "GET /w/red/v1/workspace/", ""), "the workspace", 200, `"slug":"red"`)
		r.want(r.send(who, "GET /w/blue/berth/v1/instances/in-blue", ""), "a name", 200, "BLUE_INSTANCE")
		r.want(r.send(who, "GET /w/red/v1/workspace/", "", "X-Berth-Workspace", "blue"), "another header", 404, "scoped to workspace red")
		r.want(r.send(who, "POST /w/red/api/v1/workspaces/", `{"name":"new"}`), "a new workspace", 403, "scoped to workspace red")
	}
	r.want(r.send(adminPrincipal, "GET /w/red/v1/workspace/BLUE_INSTANCE", ""), "the path in a problem", 404, `"instance":"/w/red/v1/workspace/BLUE_INSTANCE"`)
	for path, want := range map[string]string{
		"/w/red//v1/workspaces?x=1": "/w/red/v1/workspaces?x=1", "/w/red": "/ui/instances?workspace=red", "/w/red/ui/jobs?q=1": "/ui/jobs?q=1",
	} {
		if a := r.send(adminPrincipal, "GET "+path, ""); a.Header.Get("Location") != want {
			t.Errorf("%s: %d to %q, want %s", path, a.Status, a.Header.Get("Location"), want)
		}
	}
}

func TestMemberOfTwoWorkspaces(t *testing.T) {
	r := newTeamsRig(t)
	owner, bound := memberPrincipal("owner"), memberPrincipal("owner")
	bound.Workspace = r.expand("RED_ID")
	r.request("POST", "workspaces/blue/members", `{"user":"solo"}`)
	const choose = "multiple workspaces (red, blue). Choose one with -w red, or in other clients, append /w/red to"
	for _, c := range []struct {
		who           access.Principal
		request, body string
		status        int
		parts         []string
	}{
		{owner, "POST /v1/workspaces", exalsiusBody, 400, []string{choose}},
		{owner, "POST /v1/management/ssh-keys", sshKeyBody(testPublicKey), 422, []string{choose}},
		{owner, "POST /v1/runs/", `{}`, 422, []string{choose}},
		{owner, "POST /compute/v1/admin/api-keys", `{"name":"ci"}`, 422, []string{choose}},
		{owner, "GET /berth/v1/instances", "", 422, []string{choose}},
		{owner, "GET /berth/v1/instances/" + unknownID, "", 404, nil},
		{owner, "GET /berth/v1/volumes/" + unknownID, "", 404, nil},
		{owner, "DELETE /v1/workspace/" + unknownID, "", 404, nil},
		{owner, "DELETE /v1/management/ssh-key/" + unknownID, "", 404, nil},
		{owner, "GET /w/green/v1/workspaces", "", 404, nil},
		{bound, "GET /v1/workspaces", "", 200, []string{"RED_INSTANCE", "!BLUE_INSTANCE"}},
		{bound, "GET /w/red/v1/workspaces", "", 200, []string{"RED_INSTANCE"}},
		{bound, "GET /w/blue/v1/workspaces", "", 404, nil},
		{bound, "POST /w/blue/v1/workspaces", exalsiusBody, 404, nil},
		{memberPrincipal("solo"), "POST /v1/workspaces", exalsiusBody, 201, nil},
		{memberPrincipal("nobody"), "GET /v1/workspaces", "", 200, []string{`"total":0`}},
		{owner, "GET /v1/workspace/BLUE_INSTANCE", "", 200, []string{`"owner_org_name":"blue"`}},
		{owner, "DELETE /v1/workspace/BLUE_INSTANCE", "", 200, nil},
		{owner, "DELETE /v1/management/ssh-key/BLUE_SSH", "", 204, nil},
	} {
		r.want(r.send(c.who, c.request, c.body), c.who.User+": "+c.request, c.status, c.parts...)
	}
}

// The requests of exls, for a member of two workspaces: only the creation needs a workspace in the address.
func TestExlsInTwoWorkspaces(t *testing.T) {
	r, owner := newTeamsRig(t), memberPrincipal("owner")
	for _, prefix := range []string{"", "/w/blue"} {
		for _, path := range []string{
			"clusters", "cluster/CLUSTER", "cluster/CLUSTER/nodes", "cluster/CLUSTER/resources", "nodes", "management/workspace-templates",
			"workspaces?cluster_id=CLUSTER", "workspace/BLUE_INSTANCE",
		} {
			r.want(r.send(owner, "GET "+prefix+"/v1/"+path, ""), prefix+" "+path, 200)
		}
		id := decode[map[string]string](t, r.send(owner, "POST /w/blue/v1/workspaces", exalsiusBody), 201)["workspace_id"]
		r.want(r.send(owner, "DELETE "+prefix+"/v1/workspace/"+id, ""), prefix+" delete", 200, id)
	}
}

// cutOffCluster is a server that can't reach the leader.
type cutOffCluster struct{ testCluster }

func (cutOffCluster) Consistent(context.Context) (state.View, error) {
	return state.View{}, model.Errorf(model.CodeUnavailable, "no leader is known")
}

// A server that can't ask the leader doesn't know whether a workspace exists. The client may repeat such a request.
func TestExalsiusUnconfirmedWorkspace(t *testing.T) {
	r := newTeamsRig(t)
	var err error
	if r.api, err = server.New(api.Config{
		Cluster: cutOffCluster{testCluster{r.Cluster}}, Version: "1.2.3", NodeID: apitest.NodeID, Log: r.api.Log,
		Explain: apitest.Explain, DryRun: apitest.DryRun, Dialects: dialects.All(),
	}); err != nil {
		t.Fatal(err)
	}
	for _, a := range []testResponse{
		r.send(adminPrincipal, "POST /v1/workspaces", exalsiusBody, "X-Berth-Workspace", "new"),
		r.send(adminPrincipal, "POST /w/new/v1/workspaces", exalsiusBody),
		r.send(adminPrincipal, "DELETE /v1/workspace/"+unknownID, ""),
	} {
		if r.want(a, "a change", 503, `"type":"/errors/unavailable"`, "no leader is known"); a.Header.Get("Retry-After") == "" {
			t.Errorf("no Retry-After: %v", a.Header)
		}
	}
}
