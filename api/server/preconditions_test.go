package server

import (
	"strings"
	"testing"

	"berth/model"
)

func TestIfMatch(t *testing.T) {
	r := newRig(t)
	tag := r.request("GET", "workspaces/default", "").Header.Get("ETag")
	patch := func(tag string) testResponse {
		return r.request("PATCH", "workspaces/default", `{"description":"d"}`, "If-Match", tag)
	}
	changed := patch(tag)
	decode[model.Workspace](t, changed, 200)
	wantProblem(t, patch(tag), 412, model.CodeVersionMismatch, "Fetch it again")
	decode[model.Workspace](t, patch(changed.Header.Get("ETag")), 200)
	decode[model.Workspace](t, patch("*"), 200)
	for _, other := range []string{`"x"`, `"0"`, `""`, `"1", "2"`, `W/"1"`, `"1-gzip"`, strings.Repeat(`"1",`, 64)} {
		wantProblem(t, patch(other), 412, model.CodeVersionMismatch, "If-Match")
	}
	for _, bad := range []string{``, `x`, `"1`, `"1" "2"`, `*, "1"`, strings.Repeat(`"1",`, 65)} {
		wantProblem(t, patch(bad), 400, model.CodeMalformed, "If-Match")
	}
	// nginx makes the ETag of a compressed response weak; Apache and Caddy add a suffix.
	for _, form := range []string{`N`, `W/"N"`, `"N-gzip"`, `W/"N-zstd"`, `"1", "a,b" ,"N"`} {
		index := strings.Trim(r.request("GET", "workspaces/default", "").Header.Get("ETag"), `"`)
		decode[model.Workspace](t, patch(strings.ReplaceAll(form, "N", index)), 200)
	}
	wantProblem(t, r.request("GET", "workspaces/default", "", "If-Match", tag), 412, model.CodeVersionMismatch)

	put := func(header string) testResponse {
		return r.request("PUT", "templates/new", `{"name":"new","image":"demo"}`, header, "*")
	}
	wantProblem(t, put("If-Match"), 412, model.CodeVersionMismatch, "doesn't exist")
	decode[model.Template](t, put("If-None-Match"), 200)
	wantProblem(t, put("If-None-Match"), 412, model.CodeVersionMismatch, "exists")
	decode[model.Template](t, put("If-Match"), 200)
}
