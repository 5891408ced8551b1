package client

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/internal/message"
	"berth/model"
	"berth/model/oci"
)

func TestLogsAndFiles(t *testing.T) {
	s, c := host(t)
	if err := s.AppendLog(t.Context(), "nb", "one\ntwo\n"); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	one := 1
	if err := errors.Join(c.Logs(t.Context(), "nb", LogOptions{}, &out),
		c.Logs(t.Context(), "nb", LogOptions{Tail: &one}, &out)); err != nil || out.String() != "one\ntwo\ntwo\n" {
		t.Errorf("%q, %v", &out, err)
	}
	if err := c.Logs(t.Context(), "nb", LogOptions{}, failingWriter{}); !errors.Is(err, errFull) {
		t.Errorf("a writer that fails: %v", err)
	}
	if err := c.Logs(t.Context(), "nb", LogOptions{Run: "none"}, &out); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("%v", err)
	}
	if err := c.CopyFrom(t.Context(), "nb", "/none", &out); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("%v", err)
	}
	if err := c.CopyTo(t.Context(), "nb", "/none", bytes.NewReader(make([]byte, 1024))); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("%v", err)
	}
}

// TestBrokenOff: an interrupted response is an error, not a short success.
func TestBrokenOff(t *testing.T) {
	told := `"{\"code\":\"not_found\",\"message\":\"the disk is gone \u2014 for good\"}"`
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, `{"progress":{"done_bytes":5}}`)
		_ = http.NewResponseController(w).Flush()
		if r.Header.Get("X-Berth-Workspace") == "cut" {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set(http.TrailerPrefix+"X-Berth-Error", told)
	}))
	defer s.Close()
	for workspaceName, want := range map[string]*model.Error{
		"told": {Code: model.CodeNotFound, Text: message.New("the disk is gone — for good")},
		"cut":  {Code: model.CodeUnavailable, Text: message.New("was interrupted")},
	} {
		c, err := New(Options{Addr: s.URL, Workspace: workspaceName})
		if err != nil {
			t.Fatal(err)
		}
		_, pullErr := c.PullImage(t.Context(), model.PullImageRequest{Reference: "x"}, nil)
		for what, err := range map[string]error{"copy": c.CopyFrom(t.Context(), "nb", "/x", io.Discard), "pull": pullErr} {
			if model.CodeOf(err) != want.Code || !strings.Contains(err.Error(), want.Message) {
				t.Errorf("%s, %s: %v", workspaceName, what, err)
			}
		}
		c.Close()
	}
}

func TestPullImage(t *testing.T) {
	_, c := host(t)
	var seen []oci.PullProgress
	image, err := c.PullImage(t.Context(), model.PullImageRequest{Reference: "registry.test/a:1"}, func(e model.NodePullEvent) {
		if e.Progress != nil {
			seen = append(seen, *e.Progress)
		}
	})
	if err != nil || image.Reference != "registry.test/a:1" {
		t.Fatalf("%+v, %v", image, err)
	}
	if diff := cmp.Diff([]oci.PullProgress{{Reference: "registry.test/a:1",
		DoneBytes: 2 << 20, TotalBytes: 4 << 20, Layers: 2, LayersDone: 1}}, seen); diff != "" {
		t.Error(diff)
	}
	if _, err := c.PullImage(t.Context(), model.PullImageRequest{Reference: "nowhere.test/a:1"}, nil); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("%v", err)
	}
}

func TestRegistriesAndSamples(t *testing.T) {
	_, c := host(t)
	if _, err := c.Registries.Put(t.Context(), "registry.lab:5000", model.SetRegistryLoginRequest{Username: "a", Password: "b"}); err != nil {
		t.Fatal(err)
	}
	page, err := c.Registries.List(t.Context(), ListOptions{})
	if err != nil || len(page.Items) != 1 || page.Items[0].Host != "registry.lab:5000" {
		t.Errorf("%+v, %v", page, err)
	}
	if err := c.Registries.Delete(t.Context(), "registry.lab:5000"); err != nil {
		t.Error(err)
	}
	samples, err := c.DeviceMetrics.List(t.Context(), ListOptions{Node: "host1"})
	if err != nil || len(samples.Items) != 2 {
		t.Errorf("%+v, %v", samples, err)
	}
	if _, err := c.InstanceAccess(t.Context(), "nb"); err != nil {
		t.Error(err)
	}
	if volumes, err := c.Volumes.List(t.Context(), ListOptions{}); err != nil || len(volumes.Items) != 0 {
		t.Errorf("%+v, %v", volumes, err)
	}
	for _, err := range []error{c.Volumes.Delete(t.Context(), "none"),
		errorOf(c.Volumes.Get(t.Context(), "none")), errorOf(c.Volumes.Keep(t.Context(), "none", model.KeepRequest{}))} {
		if model.CodeOf(err) != model.CodeNotFound {
			t.Errorf("%v", err)
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }
