package access

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"berth/model"
	"berth/state"
)

// A web app is an HTTP server in an instance's container, such as Jupyter. Each one has its own hostname: a label that
// identifies the instance and port, followed by a domain. This file converts between hostnames and web apps.

// localDomain is the domain under which browsers on this machine reach web apps. Browsers resolve every subdomain of
// localhost to the loopback address.
const localDomain = "localhost"

// webAppName is the parsed first label of a web app's hostname. The label has one of these forms:
//
//	NAME  NAME--WORKSPACE  PORT--NAME  PORT--NAME--WORKSPACE
//
// NAME is an instance's name or ID, and PORT is a port's name or number. In PORT--NAME, PORT must be a number. This
// makes every label unambiguous, so nobody can take over another instance's URL by choosing a clever name.
type webAppName struct {
	label                     string
	port, instance, workspace string // port and workspace may be empty
}

// parseWebAppName parses a hostname label. It returns false if the label isn't in one of webAppName's forms.
func parseWebAppName(label string) (webAppName, bool) {
	n := webAppName{label: label}
	parts := strings.Split(label, "--")
	switch {
	case len(parts) == 1:
		n.instance = parts[0]
	case len(parts) == 2 && isPortNumber(parts[0]):
		n.port = parts[0]
		n.instance = parts[1]
	case len(parts) == 2:
		n.instance = parts[0]
		n.workspace = parts[1]
	case len(parts) == 3:
		n.port = parts[0]
		n.instance = parts[1]
		n.workspace = parts[2]
	}

	validLabel := len(label) <= model.MaxSlug && strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
	return n, validLabel && n.instance != "" && !slices.Contains(parts, "")
}

func isPortNumber(text string) bool {
	_, err := strconv.ParseUint(text, 10, 16)
	return err == nil
}

// webAppNameOf returns the web app that a request's Host header names. It returns false for a request to berth itself.
func (g *Gate) webAppNameOf(r *http.Request) (webAppName, bool) {
	domain := localDomain
	if r.TLS != nil {
		domain = g.config.PublicURL.Hostname()
	}

	label, ok := strings.CutSuffix(hostName(r.Host), "."+domain)
	if !ok || domain == "" {
		return webAppName{}, false
	}
	if n, valid := parseWebAppName(label); valid {
		return n, true
	}
	return webAppName{label: label}, true // an invalid label matches no instance
}

// webAppOrigin returns a web app's origin, as seen by the browser that sent r to berth itself.
func (g *Gate) webAppOrigin(r *http.Request, label string) string {
	if r.TLS != nil {
		return "https://" + label + "." + g.publicHost(r)
	}
	return "http://" + label + "." + localDomain + portSuffix(r)
}

// berthOrigin returns berth's own origin, as seen by the browser that sent r to a web app.
func (g *Gate) berthOrigin(r *http.Request) string {
	if r.TLS != nil {
		return "https://" + g.publicHost(r)
	}

	// Without a LocalURL, the browser must be reaching a socket through ssh -L.
	host := cmp.Or(g.config.LocalURL.Hostname(), "127.0.0.1")
	host = strings.TrimSuffix(net.JoinHostPort(host, ""), ":") // puts brackets around an IPv6 address
	return "http://" + host + portSuffix(r)
}

// publicHost returns the operator's domain and the port on which the browser can reach web apps. r must use TLS.
func (g *Gate) publicHost(r *http.Request) string {
	// With a reverse proxy, r may have arrived on a different port than the web apps use, since the proxy and berth
	// each have a TLS port. Use the configured port rather than the request's.
	if g.config.Proxy != nil {
		return g.config.PublicURL.Host
	}
	return g.config.PublicURL.Hostname() + portSuffix(r)
}

// hasLocalWebApps reports whether the caller reaches web apps through subdomains of localhost.
func (g *Gate) hasLocalWebApps(ctx context.Context) bool {
	onlyLocalURL := g.config.PublicURL.Host == "" && g.config.LocalURL.Host != ""
	return onlyLocalURL && ctx.Value(remoteKey{}) == nil // remoteKey marks a request from another machine
}

// portSuffix returns the ":PORT" part of the request's Host header, or "" if there is none.
func portSuffix(r *http.Request) string {
	if _, port, err := net.SplitHostPort(r.Host); err == nil {
		return ":" + port
	}
	return ""
}

// findWebApp returns a web app's instance and port. Both are nil if either doesn't exist, or if the name is reserved.
// The result never depends on the visitor, because browsers store cookies and scripts by hostname.
func (g *Gate) findWebApp(v state.View, n webAppName) (*model.Instance, *model.Port) {
	if g.isReservedLabel(v, n) {
		return nil, nil
	}

	inst := v.Instance(n.instance)
	if inst == nil {
		w := v.DefaultWorkspace()
		if n.workspace != "" {
			w = v.WorkspaceBySlug(n.workspace)
		}
		if w == nil {
			return nil, nil
		}
		inst = v.InstanceByName(w.ID, n.instance)
	}

	// A gang, a job with several members that run together, has no web apps of its own. Only its members do.
	if inst == nil || inst.Status == model.StatusDeleted || inst.IsGang() {
		return nil, nil
	}
	if port := webAppPort(inst, n.port); port != nil {
		return inst, port
	}
	return nil, nil
}

// webAppPort returns the HTTP port whose number or name is ref, or the first HTTP port if ref is empty. A matching
// number takes precedence over a matching name.
func webAppPort(inst *model.Instance, ref string) *model.Port {
	var named *model.Port
	for i := range inst.Spec.Ports {
		p := &inst.Spec.Ports[i]
		if !p.HasWebApp() {
			continue
		}
		if ref == "" || p.Number == ref {
			return p
		}
		if named == nil && strings.EqualFold(p.Name, ref) {
			named = p
		}
	}
	return named
}

// WebAppURL returns the URL of the web app on the named port. It returns "" if the port has no web app, or if there's
// no address at which the caller's browser could reach it.
func (g *Gate) WebAppURL(ctx context.Context, v state.View, inst *model.Instance, port string) string {
	base := g.config.PublicURL
	domain := base.Hostname()
	if g.hasLocalWebApps(ctx) {
		base = g.config.LocalURL
		domain = localDomain
	}

	i := slices.IndexFunc(inst.Spec.Ports, func(p model.Port) bool { return p.Name == port && p.HasWebApp() })
	if i < 0 || base.Host == "" {
		return ""
	}
	if inst.Array != "" || inst.JobArray != nil {
		return "" // job arrays and their tasks don't have valid hostnames
	}

	host := g.WebAppLabel(v, inst, &inst.Spec.Ports[i]) + "." + domain
	if base.Port() != "" {
		host = net.JoinHostPort(host, base.Port())
	}
	return (&url.URL{Scheme: base.Scheme, Host: host}).String()
}

// WebAppLabel returns the shortest hostname label that leads to a port. If the instance's name is reserved or doesn't
// fit in a label, the label uses its ID instead.
func (g *Gate) WebAppLabel(v state.View, inst *model.Instance, port *model.Port) string {
	// The first HTTP port and the default workspace can be left out.
	parts := []string{inst.Name}
	if port.Name != webAppPort(inst, "").Name {
		parts = []string{port.Number, inst.Name}
	}
	if w := v.DefaultWorkspace(); w == nil || w.ID != inst.Workspace {
		if own := v.Workspace(inst.Workspace); own != nil {
			parts = append(parts, own.Slug)
		}
	}
	label := strings.Join(parts, "--")

	// Use the label only if it resolves back to the same instance and port.
	if n, ok := parseWebAppName(label); ok {
		found, foundPort := g.findWebApp(v, n)
		if found != nil && found.ID == inst.ID && foundPort.Name == port.Name {
			return label
		}
	}
	return idLabel(inst, port)
}

// idLabel returns the hostname label that uses the instance's ID. Browsers log in only under this label. A name isn't
// safe for that: another user's instance can reuse it, and pages or service workers left over from the first instance
// could then use the login that was meant for the second. IDs are never reused.
func idLabel(inst *model.Instance, port *model.Port) string {
	if port.Name == webAppPort(inst, "").Name {
		return inst.ID
	}
	return port.Number + "--" + inst.ID
}
