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

// localDomain is the domain of the pages of instances for browsers on this host. A page is a web application in an
// instance, such as a notebook, which berth serves at a host name of its own. Browsers resolve all names below localhost
// to the loopback address.
const localDomain = "localhost"

// webAppName is the first label of the host name of an instance's page. The label has one of the forms
//
//	NAME  NAME--WORKSPACE  PORT--NAME  PORT--NAME--WORKSPACE
//
// NAME is the name or the id of an instance. PORT is the name or the number of a port. In PORT--NAME, PORT
// must be a number. So the label alone decides the meaning, and nobody can take over the address of another
// instance by the choice of a name.
type webAppName struct {
	label                     string
	port, instance, workspace string // port and workspace may be empty
}

// parseWebAppName returns false if a label has none of the forms.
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

	isLabel := len(label) <= model.MaxSlug && strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
	return n, isLabel && n.instance != "" && !slices.Contains(parts, "")
}

func isPortNumber(text string) bool {
	_, err := strconv.ParseUint(text, 10, 16)
	return err == nil
}

// webAppNameOf returns the page that a request names by its host. The result is false for a request to berth
// itself.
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
	return webAppName{label: label}, true // leads to no instance
}

// webAppOrigin returns the address of a page for the browser that has sent a request to berth itself.
func (g *Gate) webAppOrigin(r *http.Request, label string) string {
	if r.TLS != nil {
		return "https://" + label + "." + g.publicHost(r)
	}
	return "http://" + label + "." + localDomain + portSuffix(r)
}

// berthOrigin returns the address of berth itself for the browser that has sent a request to a page.
func (g *Gate) berthOrigin(r *http.Request) string {
	if r.TLS != nil {
		return "https://" + g.publicHost(r)
	}
	host := cmp.Or(g.config.LocalURL.Hostname(), "127.0.0.1") // without LocalURL, the browser uses a socket through ssh -L
	return "http://" + strings.TrimSuffix(net.JoinHostPort(host, ""), ":") + portSuffix(r)
}

// publicHost returns the operator's domain, with the port at which the browser finds the pages. The request must use TLS.
func (g *Gate) publicHost(r *http.Request) string {
	if g.config.Proxy != nil { // the request and the pages may use different ports: the proxy's port and the TLS port
		return g.config.PublicURL.Host
	}
	return g.config.PublicURL.Hostname() + portSuffix(r)
}

// hasLocalWebApps reports whether the caller opens the pages of instances below localhost.
func (g *Gate) hasLocalWebApps(ctx context.Context) bool {
	return g.config.PublicURL.Host == "" && g.config.LocalURL.Host != "" && ctx.Value(remoteKey{}) == nil
}

func portSuffix(r *http.Request) string {
	if _, port, err := net.SplitHostPort(r.Host); err == nil {
		return ":" + port
	}
	return ""
}

// findWebApp returns the instance and the port of a page. Both are nil if either doesn't exist, or if the name is
// reserved. A host name leads all visitors to the same instance, because a browser stores cookies and scripts by host
// name.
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

	if inst == nil || inst.Status == model.StatusDeleted || inst.IsGang() { // each member has its own pages
		return nil, nil
	}
	if port := webAppPort(inst, n.port); port != nil {
		return inst, port
	}
	return nil, nil
}

// webAppPort returns the HTTP port whose number or name is ref; for an empty ref, the first HTTP port. A matching number
// has precedence over a matching name.
func webAppPort(inst *model.Instance, ref string) *model.Port {
	var named *model.Port
	for i := range inst.Spec.Ports {
		p := &inst.Spec.Ports[i]
		switch {
		case !p.HasWebApp():
		case ref == "" || p.Number == ref:
			return p
		case named == nil && strings.EqualFold(p.Name, ref):
			named = p
		}
	}
	return named
}

// WebAppURL returns the address of a port's page by name, or "" if the port has no page or the caller's host has
// no address for browsers.
func (g *Gate) WebAppURL(ctx context.Context, v state.View, inst *model.Instance, port string) string {
	base, domain := g.config.PublicURL, g.config.PublicURL.Hostname()
	if g.hasLocalWebApps(ctx) {
		base = g.config.LocalURL
		domain = localDomain
	}

	at := slices.IndexFunc(inst.Spec.Ports, func(p model.Port) bool { return p.Name == port && p.HasWebApp() })
	if at < 0 || base.Host == "" || inst.Array != "" || inst.JobArray != nil { // array tasks have no valid host names
		return ""
	}

	host := g.WebAppLabel(v, inst, &inst.Spec.Ports[at]) + "." + domain
	if base.Port() != "" {
		host = net.JoinHostPort(host, base.Port())
	}
	return (&url.URL{Scheme: base.Scheme, Host: host}).String()
}

// WebAppLabel returns the shortest label that leads to a port. An instance whose name doesn't fit or is reserved has its id
// in the label.
func (g *Gate) WebAppLabel(v state.View, inst *model.Instance, port *model.Port) string {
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
	if n, ok := parseWebAppName(label); ok {
		if found, at := g.findWebApp(v, n); found != nil && found.ID == inst.ID && at.Name == port.Name {
			return label
		}
	}
	return idLabel(inst, port)
}

// idLabel returns the label with the instance's id. Browsers log in only at this label, because the scripts of an open
// page and service workers can use any login of their host name. A later instance of another owner can have the same
// name, but never the same id.
func idLabel(inst *model.Instance, port *model.Port) string {
	if port.Name == webAppPort(inst, "").Name {
		return inst.ID
	}
	return port.Number + "--" + inst.ID
}
