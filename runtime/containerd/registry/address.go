package registry

import (
	"errors"
	"net"
	"net/url"
	"path"
	"strings"

	"github.com/containerd/containerd/v2/core/remotes/docker"
)

// address is the base URL of a registry or a mirror.
type address struct {
	scheme, host, path string
}

// hostPort returns the address as "host:port", the form that Client's maps use as their key.
func (a address) hostPort() string { return hostPort(a.scheme, a.host) }

// hostPort lowercases host, and adds the scheme's default port if it has none.
func hostPort(scheme, host string) string {
	host = strings.ToLower(host)
	parsed := &url.URL{Host: host}
	if parsed.Port() != "" {
		return host
	}

	port := "443"
	if scheme == "http" {
		port = "80"
	}
	return net.JoinHostPort(parsed.Hostname(), port)
}

// parseMirror parses a mirror's URL. It appends /v2, the root of the registry API, unless the path already starts with
// /v2.
func parseMirror(text string) (address, error) {
	parsed, err := url.Parse(text)
	if err != nil || !isMirrorURL(parsed) {
		return address{}, errors.New("mirror must be a URL without credentials, e.g. https://mirror.lab:5000")
	}

	root := path.Clean("/" + parsed.Path)
	if root != "/v2" && !strings.HasPrefix(root, "/v2/") {
		root = path.Join(root, "v2")
	}
	return address{scheme: parsed.Scheme, host: parsed.Host, path: root}, nil
}

// isMirrorURL reports whether u is an HTTP or HTTPS URL with a host, and without credentials or a query.
func isMirrorURL(u *url.URL) bool {
	if u.Scheme != "http" && u.Scheme != "https" {
		return false
	}
	return u.Host != "" && u.User == nil && u.RawQuery == ""
}

// registryAddress returns the address of a registry itself, as opposed to its mirrors. name is the registry as it
// appears in image references. If plain is set, the address uses HTTP instead of HTTPS.
func registryAddress(name string, plain bool) address {
	host, _ := docker.DefaultHost(name) // never fails
	if plain {
		return address{scheme: "http", host: host, path: "/v2"}
	}
	return address{scheme: "https", host: host, path: "/v2"}
}
