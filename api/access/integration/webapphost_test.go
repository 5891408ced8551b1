package integration

import (
	"net/http"
	"testing"

	"berth/test/support/tier"
)

const (
	visitedHost   = "nb.localhost:7180"
	visitedOrigin = "http://" + visitedHost
	localHost     = "localhost:8888"
	localOrigin   = "http://" + localHost
)

// addressing holds the headers from which a web app learns where a request is going, and where it's from.
type addressing struct{ host, forwardedHost, origin, referer string }

// sendToPublicApp sends a request to a public web app, and returns what the app receives. berth admits every origin
// there, so the app's own checks are its only protection.
func sendToPublicApp(t *testing.T, header ...string) addressing {
	t.Helper()
	p := newWebAppRig(t, `,"web_access":"public"`)

	var got addressing
	p.request = func(r *http.Request) {
		got = addressing{r.Host, r.Header.Get("X-Forwarded-Host"), r.Header.Get("Origin"), r.Header.Get("Referer")}
	}

	visitor := &browser{rig: p.rig, url: visitedOrigin, header: []string{"Sec-Fetch-Site", ""}}
	visitor.send("POST", "/", "", header...)
	return got
}

func TestWebAppsAreAddressedAsLocalhost(t *testing.T) {
	tests := map[string]struct {
		header []string
		want   addressing
	}{
		"script without a browser": {
			want: addressing{host: localHost, forwardedHost: visitedHost},
		},
		// Gradio builds the URLs of a call's files from X-Forwarded-Host.
		"call from the app's page": {
			header: []string{
				"Origin", visitedOrigin, "Referer", visitedOrigin + "/a%2Fb?c=d", "Content-Type", "application/json",
			},
			want: addressing{localHost, visitedHost, localOrigin, localOrigin + "/a%2Fb?c=d"},
		},
		// code-server compares Origin with X-Forwarded-Host.
		"WebSocket from the app's page": {
			header: []string{"Origin", visitedOrigin, "Connection", "Upgrade", "Upgrade", "websocket"},
			want:   addressing{host: localHost, forwardedHost: localHost, origin: localOrigin},
		},
		// So does Next.js.
		"form on the app's page": {
			header: []string{"Origin", visitedOrigin, "Content-Type", "multipart/form-data; boundary=x"},
			want:   addressing{host: localHost, forwardedHost: localHost, origin: localOrigin},
		},
		"form on a page that hides its origin": {
			header: []string{"Origin", "null", "Sec-Fetch-Site", "same-origin"},
			want:   addressing{host: localHost, forwardedHost: visitedHost, origin: "null"},
		},
		"link on another site": {
			header: []string{"Referer", "https://wiki.example/", "Sec-Fetch-Site", "cross-site"},
			want:   addressing{host: localHost, forwardedHost: visitedHost, referer: "https://wiki.example/"},
		},
	}
	for name, test := range tests {
		if got := sendToPublicApp(t, test.header...); got != test.want {
			t.Errorf("%s: the app receives %+v, want %+v", name, got, test.want)
		}
	}
}

func TestForeignOriginsStayForeign(t *testing.T) {
	tier.Invariant(t)
	foreignOrigins := []string{
		"null",
		"https://evil.example",
		"http://evil.localhost:7180",     // another instance
		"http://6006--nb.localhost:7180", // another port of the instance
		"http://127.0.0.1:7180",          // berth
		"http://nb.localhost:7181",
		"https://" + visitedHost,
		visitedOrigin + ".evil.example",
		visitedOrigin + "@evil.example",
		localOrigin, // a page on the visitor's own machine
	}
	for _, origin := range foreignOrigins {
		got := sendToPublicApp(t, "Origin", origin, "Connection", "Upgrade", "Upgrade", "websocket")
		if want := (addressing{host: visitedHost, forwardedHost: visitedHost, origin: origin}); got != want {
			t.Errorf("with Origin %s, the app receives %+v, want %+v", origin, got, want)
		}

		// A page that loads a script or an image sends only Referer, which Jupyter compares with Host.
		got = sendToPublicApp(t, "Referer", origin+"/")
		want := origin + "/"
		if origin == localOrigin {
			want = ""
		}
		if got.referer != want {
			t.Errorf("with Referer %s/, the app receives %q, want %q", origin, got.referer, want)
		}
	}
}

func TestRedirectsToLocalhostLeadBackToTheWebApp(t *testing.T) {
	p := newWebAppRig(t, "")
	key := p.key(`{"kind":"user","user":"ann"}`).Secret
	script := &browser{rig: p.rig, url: visitedOrigin, header: []string{"Authorization", "Bearer " + key}}

	for location, want := range map[string]string{
		localOrigin + "/a%2Fb?c=d#e": visitedOrigin + "/a%2Fb?c=d#e",
		localOrigin:                  visitedOrigin + "/",
		"https://" + localHost + "/": visitedOrigin + "/",
		"//" + localHost + "/lab":    visitedOrigin + "/lab",
		"/lab":                       "/lab",
		"http://localhost:9999/":     "http://localhost:9999/", // such as a login that ends on the visitor's machine
	} {
		res := script.send("GET", "/redirect", "", "X-Redirect-To", location)
		if got := res.Header.Get("Location"); got != want {
			t.Errorf("a redirect to %s leads to %q, want %s", location, got, want)
		}
	}

	// berth refuses to redirect this header's key to another host, but localhost means the app itself.
	res := script.send("GET", "/redirect", "", "X-Redirect-To", localOrigin+"/lab", "X-Api-Key", key)
	if res.Status != http.StatusFound {
		t.Errorf("with X-Api-Key: %d %s", res.Status, res.Body)
	}
}
