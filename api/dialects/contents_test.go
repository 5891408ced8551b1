package dialects_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/tier"
)

// routesWithContents are the GET routes that a read-only key of a cluster admin can't use.
var routesWithContents = []string{
	"/berth/v1/cluster/snapshot", "/berth/v1/instances/{id}/access", "/berth/v1/instances/{id}/exec", "/berth/v1/instances/{id}/files",
	"/berth/v1/instances/{id}/files/content", "/berth/v1/instances/{id}/files/list", "/berth/v1/instances/{id}/forward",
	"/berth/v1/instances/{id}/logs", "/berth/v1/instances/{id}/metrics", "/berth/v1/instances/{id}/results",
	"/berth/v1/instances/{id}/overrides", "/berth/v1/runs/{id}/results", "/berth/v1/runs/{id}/results/size",
	"/berth/v1/uploads/chunks", "/v1/workspace/{workspace_id}/logs",
}

// TestReadOnlyKeysGetNoContents sends every request of the five APIs with read-only keys of a cluster admin. The instance
// has a word in all of its contents. Only the key with read_contents may see this word, and no key the instance's token.
func TestReadOnlyKeysGetNoContents(t *testing.T) {
	tier.Invariant(t)
	const word, token = "okapi", "giraffe"
	w := newTenants(t)
	decode[model.Template](t, w.request("POST", "templates", `{"name":"notebook","image":"demo","env":[{"name":"NOTE","value":"${note}"}],
		"variables":[{"name":"note","type":"string"},{"name":"token","type":"secret"}],
		"ports":[{"name":"lab","number":"8888","protocol":"HTTP","path":"/?token=${token}"}]}`), 201)
	inst := decode[model.Instance](t, w.request("POST", "instances", strings.NewReplacer("WORD", word, "TOKEN", token).Replace(
		`{"name":"nb","template":{"name":"notebook","variables":{"note":"WORD","token":"TOKEN"}},"command":["echo","WORD"],"max_duration_seconds":3600,
		"env":[{"name":"PASSWORD","value":"WORD"}],"local_folder":{"id":"f","name":"nb","path":"WORD"}}`), "X-Berth-Workspace", marker), 201)
	w.Place(inst.Run)
	w.Report(model.Report{Runs: []model.RunReport{{Run: inst.Run, Epoch: w.View().Run(inst.Run).Epoch, Phase: model.PhaseRunning,
		Access: []model.AccessInfo{{Type: "NODE_PORT", Protocol: "HTTP", Host: "10.0.0.5", Port: 30001, Name: "lab"}}}}})
	w.ids["instances"], w.ids["runs"] = inst.ID, inst.Run
	for caller, body := range map[string]string{"metadata": `{"kind":"admin","read_only":true}`, "contents": `{"kind":"admin","read_contents":true}`} {
		w.keys[caller] = decode[model.IssuedKey](t, w.request("POST", "keys", body), 201).Secret
	}
	var saved bytes.Buffer
	if err := w.View().Snapshot().Write(&saved); err != nil {
		t.Fatal(err)
	}
	w.saved = saved.Bytes()

	var routesWithWord, routesWithToken int
	for _, route := range routesOf(t, w.rig) {
		path, method, _ := strings.Cut(route, " ")
		send := func(caller string) (status int, body string) {
			a := w.requestAs(caller, method, w.path(path, true)+authorityQueries[path], bodyOf(route))
			return a.Status, string(a.Body)
		}
		status, body := send("metadata")
		refused := method != "GET" || slices.Contains(routesWithContents, path)
		// Status 503 means that the handler has asked the node, which isn't there. Only the readings of a node are metadata.
		asksNode := status == 503 && !strings.HasSuffix(path, "/utilization") && !strings.HasSuffix(path, "/devices/{uuid}/metrics") &&
			!strings.HasSuffix(path, "/devices/metrics") && !strings.HasSuffix(path, "/runs/metrics")
		if (status == 403) != refused || asksNode || strings.Contains(body, word) || strings.Contains(body, token) {
			t.Errorf("%s with a key for metadata: %d %.500s", route, status, body)
		}
		status, body = send("contents")
		refused = method != "GET" || strings.HasSuffix(path, "/exec") || strings.HasSuffix(path, "/forward")
		if (status == 403) != refused || strings.Contains(body, token) {
			t.Errorf("%s with a key for contents: %d %.500s", route, status, body)
		}
		routesWithWord += min(1, strings.Count(body, word))
		if method == "GET" {
			_, body = send("cluster")
			routesWithToken += min(1, strings.Count(body, token))
		}
	}
	if routesWithWord < 5 || routesWithToken < 2 {
		t.Errorf("callers with the right see the word at %d routes, and the token at %d: the test doesn't reach the instance", routesWithWord, routesWithToken)
	}
}
