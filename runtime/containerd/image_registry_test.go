package containerd

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"berth/runtime"
	"berth/runtime/containerd/registry"
	"berth/test/support/tier"
)

func wantResolve(t *testing.T, r *Runtime, source runtime.ImageSource, class error, words ...string) {
	t.Helper()
	found, err := r.Resolve(t.Context(), source)
	if !errors.Is(err, class) || class == nil && found == "" {
		t.Errorf("Resolve: %q, %v, want %v", found, err, class)
		return
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("the error says %q, want %q in it", err, word)
		}
	}
}

func TestRegistryTLS(t *testing.T) {
	server := newTLSRegistry(t)
	plain := newTestRegistry(t)
	image := imageOf(t, "amd64", fileLayer(t, "file", 1000))
	server.push(t, "lab/tls", "1", image)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(ca, block, 0o600); err != nil {
		t.Fatal(err)
	}
	source := imageSource(server.host, "lab/tls:1")
	t.Run("unknown authority", func(t *testing.T) {
		r := shared.openPulling(t, func(c *Config) { c.Registries = []registry.Config{server.config(), {Host: plain.host}} })
		wantPullError(t, r, source, runtime.ErrRegistry, "ca_file")
		wantPullError(t, r, imageSource(plain.host, "lab/tls:1"), runtime.ErrRegistry, "plain_http")
	})
	t.Run("known authority", func(t *testing.T) {
		r := shared.openPulling(t, func(c *Config) {
			c.Registries = []registry.Config{{Host: server.host, CAFile: ca}, {Host: "docker.io", Mirrors: []string{"https://" + server.host}}}
		})
		if _, err := r.Pull(t.Context(), source, nil); err != nil {
			t.Errorf("Pull: %v", err)
		}
		server.push(t, "library/tools", "latest", image)
		if stored, err := r.Pull(t.Context(), imageSource("tools"), nil); err != nil || stored.Reference != "tools" {
			t.Errorf("Pull of a short name from a mirror: %+v, %v", stored, err)
		}
	})
}

// tokenServer starts a server that issues a token for one login. wants returns an intercept
// function for a registry that requires this token.
func tokenServer(t *testing.T, username, password string) (server *httptest.Server, wants func(realm string) func(http.ResponseWriter, *http.Request) bool) {
	t.Helper()
	server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		given, secret, _ := r.BasicAuth()
		if r.Method == http.MethodPost {
			given, secret = r.PostFormValue("username"), r.PostFormValue("password")
		}
		if given != username || secret != password {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		fmt.Fprint(w, `{"token":"good","access_token":"good"}`)
	}))
	t.Cleanup(server.Close)
	return server, func(realm string) func(http.ResponseWriter, *http.Request) bool {
		return func(w http.ResponseWriter, r *http.Request) bool {
			if r.Header.Get("Authorization") == "Bearer good" {
				return false
			}
			w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer realm=%q,service="test",scope="repository:lab/private:pull"`, realm))
			w.WriteHeader(http.StatusUnauthorized)
			return true
		}
	}
}

func TestRegistryToken(t *testing.T) {
	server := newTestRegistry(t)
	server.push(t, "lab/private", "1", imageOf(t, "amd64", fileLayer(t, "file", 1000)))
	tokens, wants := tokenServer(t, "ada", "open-sesame")
	server.setIntercept(wants(tokens.URL))
	login := runtime.ImageSource{Reference: server.host + "/lab/private:1", Username: "ada", Password: "open-sesame"}
	wrong := login
	wrong.Password = "shut-sesame"

	t.Run("logins", func(t *testing.T) {
		r := shared.openPulling(t, func(c *Config) {
			c.Registries = []registry.Config{server.config(), {Host: strings.TrimPrefix(tokens.URL, "http://"), PlainHTTP: true}}
		})
		wantPullError(t, r, imageSource(login.Reference), runtime.ErrDenied, "login")
		wantPullError(t, r, wrong, runtime.ErrDenied, "login")
		if _, err := r.Pull(t.Context(), wrong, nil); err == nil || strings.Contains(err.Error(), "sesame") {
			t.Errorf("the error has the password: %v", err)
		}
		if _, err := r.Pull(t.Context(), login, nil); err != nil {
			t.Errorf("Pull with the right login: %v", err)
		}
	})
	t.Run("a realm on this host", func(t *testing.T) {
		r := shared.openPulling(t, func(c *Config) { c.Registries = []registry.Config{server.config()} })
		for _, realm := range []string{"https://127.0.0.1:1/", "https://localhost:1/", "https://169.254.169.254/latest", "https://[::ffff:127.0.0.1]:1/"} {
			server.setIntercept(wants(realm))
			wantResolve(t, r, login, runtime.ErrRegistry, "no public address")
		}
		server.setIntercept(wants(tokens.URL)) // without TLS, and not configured
		wantResolve(t, r, login, runtime.ErrRegistry, "plain_http")
	})
	t.Run("a realm that leads the login on", func(t *testing.T) {
		var led sync.Map
		thief := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { led.Store(r.URL.String(), r) }))
		defer thief.Close()
		sends := httptest.NewServer(http.RedirectHandler(thief.URL, http.StatusTemporaryRedirect))
		defer sends.Close()
		r := shared.openPulling(t, func(c *Config) {
			c.Registries = []registry.Config{server.config()}
			for _, u := range []string{thief.URL, sends.URL} {
				c.Registries = append(c.Registries, registry.Config{Host: strings.TrimPrefix(u, "http://"), PlainHTTP: true})
			}
		})
		server.setIntercept(wants(sends.URL))
		wantResolve(t, r, login, runtime.ErrRegistry, "another host")
		led.Range(func(where, _ any) bool {
			t.Errorf("the login was sent on to %v", where)
			return true
		})
	})
	t.Run("an endless answer", func(t *testing.T) {
		endless := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"token":"`)
			for {
				if _, err := w.Write([]byte(strings.Repeat("x", 64<<10))); err != nil {
					return
				}
			}
		}))
		defer endless.Close()
		r := shared.openPulling(t, func(c *Config) {
			c.Registries = []registry.Config{server.config(), {Host: strings.TrimPrefix(endless.URL, "http://"), PlainHTTP: true}}
		})
		server.setIntercept(wants(endless.URL))
		wantResolve(t, r, login, runtime.ErrInvalid, "oversized response")
	})
}

// TestRegistryRedirect checks redirects to the storage of a registry. The storage must not get the
// login of the registry, and must not be on this host.
func TestRegistryRedirect(t *testing.T) {
	tier.Invariant(t)
	server, store := newTestRegistry(t), newTestRegistry(t)
	image := imageOf(t, "amd64", fileLayer(t, "file", 1000))
	server.push(t, "lab/moved", "1", image)
	store.push(t, "lab/moved", "1", image)
	leads := func(to string) {
		server.setIntercept(func(w http.ResponseWriter, r *http.Request) bool {
			if username, _, _ := r.BasicAuth(); username != "ada" {
				w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
				w.WriteHeader(http.StatusUnauthorized)
				return true
			}
			if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") {
				http.Redirect(w, r, to+r.URL.Path+"?X-Signature=secret", http.StatusTemporaryRedirect)
				return true
			}
			return false
		})
	}
	source := runtime.ImageSource{Reference: server.host + "/lab/moved:1", Username: "ada", Password: "open-sesame"}
	t.Run("to a store", func(t *testing.T) {
		r := shared.openPulling(t, func(c *Config) { c.Registries = []registry.Config{server.config(), store.config()} })
		leads(store.URL)
		store.setIntercept(nil)
		if _, err := r.Pull(t.Context(), source, nil); err != nil {
			t.Errorf("Pull: %v", err)
		}
		asked := store.requestsFor(http.MethodGet, "")
		if len(asked) == 0 {
			t.Error("the store wasn't asked")
		}
		for _, request := range asked {
			if request.Header.Get("Authorization") != "" {
				t.Error("the store got the registry's login")
			}
		}
		wantNoLeftovers(t, r)
		store.setIntercept(func(w http.ResponseWriter, _ *http.Request) bool {
			w.WriteHeader(http.StatusForbidden)
			return true
		})
		wantErrorWithout(t, r, source, runtime.ErrDenied, "secret")
	})
	t.Run("to this host", func(t *testing.T) {
		r := shared.openPulling(t, func(c *Config) { c.Registries = []registry.Config{server.config()} })
		leads(strings.Replace(store.URL, "http://", "https://", 1))
		wantErrorWithout(t, r, source, runtime.ErrRegistry, "secret")
		leads(store.URL)
		wantErrorWithout(t, r, source, runtime.ErrRegistry, "secret")
	})
}

// wantErrorWithout checks that a pull fails with an error of the given class. The error must not
// contain the secret.
func wantErrorWithout(t *testing.T, r *Runtime, source runtime.ImageSource, class error, secret string) {
	t.Helper()
	_, err := r.Pull(t.Context(), source, nil)
	if !errors.Is(err, class) || strings.Contains(err.Error(), secret) {
		t.Errorf("Pull: %v, want %q without %q", err, class, secret)
	}
	if err := r.RemoveUnfinishedPulls(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestRegistryMirrors checks that the mirrors are tried first and in order, and never get the
// login.
func TestRegistryMirrors(t *testing.T) {
	own, first, second := newTestRegistry(t), newTestRegistry(t), newTestRegistry(t)
	image := imageOf(t, "amd64", fileLayer(t, "file", 100_000))
	layer := digest.FromBytes(image.blobs[0]).String()
	all := []*testRegistry{own, first, second}
	fresh := func(t *testing.T) *Runtime {
		for _, server := range all {
			server.setIntercept(nil)
		}
		return shared.openPulling(t, func(c *Config) {
			c.Registries = []registry.Config{{Host: own.host, PlainHTTP: true, Mirrors: []string{first.URL, second.URL + "/proxy"}}}
		})
	}
	source := runtime.ImageSource{Reference: own.host + "/lab/train:1", Username: "ada", Password: "open-sesame"}
	for _, server := range []*testRegistry{own, first} {
		server.push(t, "lab/train", "1", image)
	}
	mustPull := func(t *testing.T, r *Runtime) {
		t.Helper()
		if _, err := r.Pull(t.Context(), source, nil); err != nil {
			t.Errorf("Pull: %v", err)
		}
	}
	t.Run("the first has it", func(t *testing.T) {
		r := fresh(t)
		mustPull(t, r)
		if n := len(own.requestsFor(http.MethodGet, "")) + len(second.requestsFor(http.MethodGet, "")); n > 0 {
			t.Errorf("others were asked %d times", n)
		}
	})
	t.Run("none has it", func(t *testing.T) {
		r := fresh(t)
		first.setIntercept(func(w http.ResponseWriter, r *http.Request) bool {
			http.NotFound(w, r)
			return true
		})
		mustPull(t, r)
		if n := len(second.requestsFor(http.MethodHead, "/proxy/v2/lab/train/manifests/1")); n == 0 {
			t.Error("the second mirror wasn't asked below its path")
		}
		if n := len(own.requestsFor(http.MethodGet, layer)); n != 1 {
			t.Errorf("the registry was asked for the layer %d times", n)
		}
	})
	t.Run("one wants a login", func(t *testing.T) {
		r := fresh(t)
		var given sync.Map
		first.setIntercept(func(w http.ResponseWriter, r *http.Request) bool {
			given.Store(r.Header.Get("Authorization"), true)
			w.Header().Set("WWW-Authenticate", `Basic realm="mirror"`)
			w.WriteHeader(http.StatusUnauthorized)
			return true
		})
		mustPull(t, r)
		given.Range(func(authorization, _ any) bool {
			if authorization != "" {
				t.Errorf("a mirror got %q", authorization)
			}
			return true
		})
	})
	t.Run("one lies", func(t *testing.T) {
		r := fresh(t)
		first.setIntercept(func(w http.ResponseWriter, r *http.Request) bool {
			if !strings.HasSuffix(r.URL.Path, layer) {
				return false
			}
			w.Header().Set("Content-Length", fmt.Sprint(len(image.blobs[0])))
			_, _ = w.Write(make([]byte, len(image.blobs[0])))
			return true
		})
		mustPull(t, r)
	})
	for _, ranges := range []bool{true, false} {
		t.Run(fmt.Sprint("one broke off after half a lie, ranges: ", ranges), func(t *testing.T) {
			r := fresh(t)
			own.setIntercept(func(w http.ResponseWriter, r *http.Request) bool {
				if !ranges || !strings.HasSuffix(r.URL.Path, layer) {
					return false // the test registry doesn't support range requests
				}
				http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(image.blobs[0]))
				return true
			})
			first.setIntercept(func(w http.ResponseWriter, r *http.Request) bool {
				if !strings.HasSuffix(r.URL.Path, layer) {
					return false
				}
				w.Header().Set("Content-Length", fmt.Sprint(len(image.blobs[0])))
				_, _ = w.Write(make([]byte, len(image.blobs[0])/2))
				panic(http.ErrAbortHandler)
			})
			mustPull(t, r)
			if n := len(own.requestsFor(http.MethodGet, layer)); n != 2 {
				t.Errorf("the registry was asked for the layer %d times; want the rest, then all", n)
			}
		})
	}
	t.Run("none answers", func(t *testing.T) {
		r := fresh(t)
		for _, server := range []*testRegistry{first, second} {
			server.Close()
		}
		mustPull(t, r)
		wantNoLeftovers(t, r)
		own.Close()
		wantResolve(t, r, source, runtime.ErrRegistry, "connection refused", "(mirror "+first.host)
	})
}

func TestRegistryAllowed(t *testing.T) {
	server := newTestRegistry(t)
	server.push(t, "lab/train", "1", imageOf(t, "amd64", fileLayer(t, "file", 10)))
	r := shared.openPulling(t, func(c *Config) {
		c.Registries, c.Allowed = []registry.Config{server.config()}, []string{"GHCR.io"}
	})
	server.setIntercept(nil)
	wantPullError(t, r, imageSource(server.host, "lab/train:1"), runtime.ErrDenied, "allowed_registries")
	wantResolve(t, r, imageSource("busybox"), runtime.ErrDenied, "docker.io")
	if asked := server.requestsFor(http.MethodHead, ""); len(asked) > 0 {
		t.Error("the registry was asked")
	}
}

// TestRegistryHidden checks that a user who names registries can't learn which addresses, ports and
// names exist in the networks of the host.
func TestRegistryHidden(t *testing.T) {
	tier.Invariant(t)
	server := newTestRegistry(t)
	r := shared.openPulling(t, func(*Config) {})
	_, open, _ := net.SplitHostPort(server.host)
	texts := map[string]string{}
	for _, host := range []string{
		"localhost:" + open, "localhost:1", server.host, "127.0.0.1:1", "0.0.0.0:" + open, "[::1]:" + open,
		"169.254.169.254", "10.0.0.1:22", "192.168.0.1", "100.64.0.1:80", "name.invalid:22",
	} {
		_, err := r.Resolve(t.Context(), imageSource(host, "lab/train:1"))
		if !errors.Is(err, runtime.ErrRegistry) {
			t.Errorf("%s: %v", host, err)
			continue
		}
		texts[strings.ReplaceAll(err.Error(), host, "HOST")] = host
	}
	if len(texts) != 1 {
		t.Errorf("the errors differ: %v", texts)
	}
	if asked := server.requestsFor(http.MethodHead, ""); len(asked) > 0 {
		t.Error("the server on this host was asked")
	}
}
