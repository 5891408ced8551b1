package server

import (
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/model/listing"
	"berth/runtime/archive"
	"berth/state"
	"berth/test/support/tier"
)

// TestGetFile checks that a browser gets a file of a tenant as a download, never as a page.
func TestGetFile(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	agent := r.withAgent()
	r.running("one")
	dir := t.TempDir()
	page := filepath.Join(dir, `ü "x"`+"\n.html")
	if err := errors.Join(os.WriteFile(page, []byte("<script>"), 0o600), os.WriteFile(filepath.Join(dir, "empty"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	agent.copyFrom = func(name string, w io.Writer) error {
		_, err := archive.Pack(w, func(error) {}, archive.Source{Path: filepath.Join(dir, name), Name: filepath.Base(name)})
		return err
	}
	a := r.request("GET", "instances/one/files/content?path=/%C3%BC%20%22x%22%0A.html", "")
	if a.Status != 200 || string(a.Body) != "<script>" {
		t.Errorf("%d %s", a.Status, a.Body)
	}
	for name, want := range map[string]string{
		"Content-Type": "application/octet-stream", "Content-Length": "8", "X-Content-Type-Options": "nosniff", "Content-Security-Policy": "sandbox",
		"Content-Disposition": "attachment; filename*=utf-8''%C3%BC%20%22x%22%0A.html",
	} {
		if got := a.Header.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if a := r.request("GET", "instances/one/files/content?path=/empty", ""); a.Status != 200 || len(a.Body) != 0 || a.Header.Get("Content-Length") != "0" {
		t.Errorf("an empty file: %d %v", a.Status, a.Header)
	}
	wantProblem(t, r.request("GET", "instances/one/files/content?path=/", ""), 422, model.CodeInvalid, "isn't a regular file")
	agent.copyFrom = func(string, io.Writer) error { return model.Errorf(model.CodeNotFound, "no such file") }
	wantProblem(t, r.request("GET", "instances/one/files/content?path=/nope", ""), 404, model.CodeNotFound, "no such file")
}

// TestGetFileBreaksOff checks that a client doesn't take a part of a file for the whole file.
func TestGetFileBreaksOff(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	s := r.serve(t)
	r.running("one")
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte(strings.Repeat("x", 1000)), 0o600); err != nil {
		t.Fatal(err)
	}
	agent.copyFrom = func(_ string, w io.Writer) error {
		_, err := archive.Pack(&cutWriter{w: w, left: 1000}, func(error) {}, archive.Source{Path: file, Name: "file"})
		return err
	}
	res, err := http.Get(s.url + api.BasePath + "/instances/one/files/content?path=/file")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if text, err := io.ReadAll(res.Body); err == nil || res.ContentLength != 1000 {
		t.Errorf("%d of %d bytes came without an error", len(text), res.ContentLength)
	}
}

// cutWriter fails after some bytes.
type cutWriter struct {
	w    io.Writer
	left int
}

func (c *cutWriter) Write(p []byte) (int, error) {
	if len(p) > c.left {
		n, _ := c.w.Write(p[:c.left])
		c.left = 0
		return n, errors.New("the disk is gone")
	}
	c.left -= len(p)
	return c.w.Write(p)
}

func TestListFiles(t *testing.T) {
	r := newRig(t)
	agent := r.withAgent()
	inst := r.running("one")
	agent.list = func(run, path string) (*listing.Listing, error) {
		if run != inst.Run {
			t.Errorf("asked for run %s", run)
		}
		return &listing.Listing{Path: path, File: listing.File{Type: listing.TypeDirectory}, Entries: []listing.File{{Name: "<b>", Type: listing.TypeFile}}}, nil
	}
	l := decode[listing.Listing](t, r.request("GET", "instances/one/files/list?path=/work/../data/", ""), 200)
	if l.Path != "/data" || len(l.Entries) != 1 || l.Entries[0].Name != "<b>" {
		t.Errorf("%+v", l)
	}
	wantProblem(t, r.request("GET", "instances/one/files/list?path=work", ""), 422, model.CodeInvalid, "path")
	outsider := access.Principal{User: "eve", Role: model.RoleMember}
	r.As(model.RoleClusterAdmin, "root", &state.SetMember{Workspace: inst.Workspace, User: "eve", Role: model.RoleMember, New: true})
	wantProblem(t, r.requestAs(outsider, "GET", "instances/root%2Fone/files/list?path=/", ""), 403, model.CodeDenied, "belongs to")
	wantProblem(t, r.requestAs(outsider, "GET", "instances/root%2Fone/files/content?path=/x", ""), 403, model.CodeDenied, "belongs to")
}
