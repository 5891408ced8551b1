package server

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"strings"
	"testing"

	"berth/api"
	"berth/model"
	"berth/test/support/tier"
)

func gzipped(t *testing.T, text string) string {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if _, err := io.WriteString(w, text); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestMediaTypes(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	const body = `{"description":"d"}`
	patch := func(body string, header ...string) testResponse {
		return r.request("PATCH", "workspaces/default", body, header...)
	}
	for _, kind := range []string{"Application/JSON", "application/json ; Charset=\"UTF-8\"", `application/json;profile="a+b,c"`, "APPLICATION/MERGE-PATCH+JSON"} {
		decode[model.Workspace](t, patch(body, "Content-Type", kind), 200)
	}
	for _, accept := range []string{"Application/JSON", "json", "text/html;a,*/*;q=0.1", "application/json;x"} {
		if a := patch(body, "Accept", accept); a.Status != 200 || a.Header.Get("Content-Type") != "application/json" {
			t.Errorf("Accept %s: %d, %s", accept, a.Status, a.Header.Get("Content-Type"))
		}
	}
	// Only the stream has no parameter limit, so the error shows which route has got the request.
	wantProblem(t, r.request("GET", "events?limit=1", "", "Accept", "Text/Event-Stream"), 422, model.CodeInvalid, "limit")
	decode[api.Page[model.Event]](t, r.request("GET", "events?limit=1", "", "Accept", "text/event-stream;q=0, application/json"), 200)

	decode[model.Workspace](t, patch(body, "Content-Encoding", "Identity"), 200)
	decode[model.Workspace](t, patch(gzipped(t, body), "Content-Encoding", "GZip"), 200)
	decode[model.Workspace](t, patch(gzipped(t, body+strings.Repeat(" ", api.MaxBody-len(body))), "Content-Encoding", "gzip"), 200)
	wantProblem(t, patch(gzipped(t, body+strings.Repeat(" ", api.MaxBody-len(body)+1)), "Content-Encoding", "gzip"), 413, model.CodeMalformed)
	wantProblem(t, patch(body, "Content-Encoding", "gzip"), 400, model.CodeMalformed, "gzip")
	wantProblem(t, patch(body, "Content-Encoding", "br"), 415, model.CodeMalformed, "Content-Encoding")
	wantProblem(t, r.request("POST", "images", "x", "Content-Type", api.BinaryType, "Content-Encoding", "gzip"), 415, model.CodeMalformed, "Content-Encoding")

	key := decode[model.IssuedKey](t, r.request("POST", "keys", `{"user":"anna","kind":"user"}`), 201)
	if me := decode[model.Identity](t, r.request("GET", "me", "", "Authorization", "bEARER "+key.Secret), 200); me.User != "anna" {
		t.Errorf("the caller is %s", me.User)
	}
}

func TestCompression(t *testing.T) {
	r, long := newRig(t), strings.Repeat("x", 1000)
	r.api = newAPI(t, r.Cluster, func(c *api.Config) {
		c.UI = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, long+long) })
	})
	decode[model.Instance](t, r.request("POST", "instances", `{"name":"one","description":"`+long+`","template":{"name":"demo"}}`), 201)
	for _, path := range []string{"instances", "instances/one", "/openapi.json", "/ui/"} {
		plain, a := r.request("GET", path, ""), r.request("GET", path, "", "Accept-Encoding", "br, GZIP;q=0.5")
		reader, err := gzip.NewReader(bytes.NewReader(a.Body))
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		text, err := io.ReadAll(reader)
		if err != nil || !bytes.Equal(text, plain.Body) || a.Header.Get("Content-Encoding") != "gzip" ||
			a.Header.Get("Vary") != "Accept-Encoding" || a.Header.Get("ETag") != plain.Header.Get("ETag") {
			t.Errorf("%s: %v, %v", path, err, a.Header)
		}
	}
	decode[model.Instance](t, r.request("GET", "instances/one", "", "Accept-Encoding", "gzip;q=0"), 200)
	if a := r.request("GET", "cluster/snapshot", "", "Accept-Encoding", "gzip"); len(a.Body) < 1024 || a.Header.Get("Content-Encoding") != "" {
		t.Errorf("a stream of %d bytes: %v", len(a.Body), a.Header)
	}
}

// A response with a secret is neither compressed nor cached, also if it is long.
func TestSecretsAreNotCompressed(t *testing.T) {
	tier.Invariant(t)
	r, long := newRig(t), strings.Repeat("x", 1000)
	decode[model.Template](t, r.request("POST", "templates",
		`{"name":"t","image":"demo","variables":[{"name":"a","type":"secret","generate":true},{"name":"b","type":"secret","generate":true}]}`), 201)
	decode[model.Instance](t, r.request("POST", "instances", `{"name":"one","template":{"name":"t","variables":{"a":"`+long+`"}}}`), 201)
	for _, a := range []testResponse{
		r.request("GET", "instances/one/access", "", "Accept-Encoding", "gzip"),
		r.request("POST", "keys", `{"name":"`+long+`"}`, "Accept-Encoding", "gzip"),
	} {
		if a.Status > 201 || len(a.Body) < 1024 || a.Header.Get("Content-Encoding") != "" ||
			a.Header.Get("Cache-Control") != "no-store" || a.Header.Get("No-Gzip-Compression") != "" {
			t.Errorf("status %d, %d bytes, %v", a.Status, len(a.Body), a.Header)
		}
	}
}
