package dialects_test

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"berth/api/access"
	"berth/api/apitest"
	"berth/api/dialects/policy"
)

// FuzzExalsius sends random requests. Every response must be valid by the published documents,
// and no status may be 5xx.
func FuzzExalsius(f *testing.F) {
	for _, c := range exalsiusCases {
		path, query, _ := strings.Cut(strings.TrimPrefix(c.ask[1], "/v1/"), "?")
		f.Add(c.ask[0], path, query, c.ask[2])
	}
	for _, path := range []string{"clusters", "cluster/CLUSTER", "cluster/CLUSTER/nodes",
		"cluster/CLUSTER/resources", "nodes", "node/x", "management/ssh-keys", "workspace/", "workspace//x", "workspaces/%zz"} {
		f.Add("GET", path, "cluster_status=READY&node_type=CLOUD&sort_field=HOSTNAME&api=1.46&cluster_id=CLUSTER", "")
	}
	f.Add("POST", "workspaces", "",
		`{"name":"a","cluster_id":"CLUSTER","template":{"name":"demo","variables":{"port":1e3,"x":null}},"resources":{"gpu_count":1,`+
			`"gpu_type":"a100|h100","cpu_cores":0,"storage_gb":1048576},"to_be_deleted_at":"2030-01-01T00:00:00.5Z","namespace":"x"}`)
	rig := fuzzRig(f, writes("one\ntwo"))
	f.Fuzz(func(t *testing.T, method, path, query, body string) {
		r := rig(t)
		names := strings.NewReplacer("ID", r.made(), "CLUSTER", r.View().Cluster().ID)
		req := httptest.NewRequestWithContext(access.WithPrincipal(t.Context(), adminPrincipal), "GET", "http://berthd/", strings.NewReader(names.Replace(body)))
		req.Method, req.URL.Path, req.URL.RawQuery = method, "/v1/"+names.Replace(path), names.Replace(query)
		req.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		r.api.Handler().ServeHTTP(w, req)
		a := apitest.Recorded(w)
		if a.Status >= 500 {
			t.Errorf("%s %q ?%q %q: %d %s", method, req.URL.Path, req.URL.RawQuery, body, a.Status, a.Body)
		}
		if isExalsius(req.URL.Path) && (a.Status < 300 || a.Status >= 400) { // http.ServeMux redirects paths that aren't clean
			r.published(method, req.URL.Path, a)
		}
	})
}

// isExalsius reports whether a path belongs to exalsius. Both exalsius and the policy API have paths below /v1:
// the policy API has the paths in its list, and exalsius has all others.
func isExalsius(path string) bool {
	return strings.HasPrefix(path, "/v1/") && !slices.ContainsFunc(policy.Dialect().Paths, func(prefix string) bool {
		if whole, ok := strings.CutSuffix(prefix, "{$}"); ok {
			return path == whole
		}
		return path == prefix || strings.HasPrefix(path, strings.TrimSuffix(prefix, "/")+"/")
	})
}
