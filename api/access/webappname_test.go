package access

import (
	"crypto/tls"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

// No name of an instance, a workspace or a port changes where the address of another instance leads.
func TestWebAppNames(t *testing.T) {
	tier.Invariant(t)
	for label, want := range map[string]webAppName{
		"nb": {instance: "nb"}, "nb--research": {instance: "nb", workspace: "research"}, "8888--nb": {port: "8888", instance: "nb"},
		"web--nb--research": {port: "web", instance: "nb", workspace: "research"}, "web--nb": {instance: "web", workspace: "nb"},
		"99999--nb": {instance: "99999", workspace: "nb"},
	} {
		want.label = label
		if n, ok := parseWebAppName(label); !ok || n != want {
			t.Errorf("%s: %+v %v, want %+v", label, n, ok, want)
		}
	}
	for _, label := range []string{"", "a.b", "nb--", "--nb", "a--b--c--d", "nb/x", "NB", strings.Repeat("a", 64)} {
		if n, ok := parseWebAppName(label); ok {
			t.Errorf("%q leads to %+v", label, n)
		}
	}
}

// A port can have the number of another port as its name.
func TestPortsNamedLikeNumbers(t *testing.T) {
	inst := &model.Instance{Spec: model.RunSpec{Ports: []model.Port{
		{Name: "6006", Number: "80", Protocol: "HTTP"}, {Name: "board", Number: "6006", Protocol: "HTTP"}, {Name: "raw", Number: "9", Protocol: "TCP"},
	}}}
	for ref, want := range map[string]string{"": "80", "6006": "6006", "80": "80", "Board": "6006"} {
		if got := webAppPort(inst, ref); got == nil || got.Number != want {
			t.Errorf("%q leads to %+v, want port %s", ref, got, want)
		}
	}
	if got := webAppPort(inst, "9"); got != nil {
		t.Errorf("a port without a page: %+v", got)
	}
}

func TestWebAppsOfADomain(t *testing.T) {
	g := newGate(t, 0, new(time.Time))
	g.config.PublicURL = &url.URL{Scheme: "https", Host: "gpu.lab:7181"}
	for address, want := range map[string]string{
		"https://nb.gpu.lab:7181/": "nb", "https://gpu.lab:7181/": "", "https://nb.gpu.lab.evil.example/": "", "http://nb.gpu.lab/": "",
		"https://nb.localhost/": "", "http://nb.localhost/": "nb", "http://localhost/": "", "http://127.0.0.1/": "", "https://a.b.gpu.lab/": "a.b",
	} {
		req := httptest.NewRequestWithContext(t.Context(), "GET", address, nil)
		if n, ok := g.webAppNameOf(req); n.label != want || ok != (want != "") {
			t.Errorf("%s leads to %+v, %v", address, n, ok)
		}
	}
	req := httptest.NewRequestWithContext(t.Context(), "GET", "https://gpu.lab:7181/", nil)
	req.TLS = &tls.ConnectionState{}
	if got := g.webAppOrigin(req, "nb"); got != "https://nb.gpu.lab:7181" {
		t.Errorf("the page is at %s", got)
	}
}

func TestLocalPath(t *testing.T) {
	tier.Invariant(t)
	for to, want := range map[string]string{"/x?y#z": "/x?y#z", "//evil.example": "/",
		"https://evil.example": "/", `/\evil.example`: "/", "": "/", "/.berth/login?x": "/"} {
		if got := localPath(to); got != want {
			t.Errorf("%q leads to %q, want %q", to, got, want)
		}
	}
}
