package native

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"berth/api"
	"berth/model"
	"berth/state"
)

// An endpoint describes how to reach one of an instance's ports. A published port (Instance.Access) has an address on
// its node, and the others need `berth port-forward`. An HTTP port can also be opened as a web app, through a URL on
// berth's proxy. The proxy checks that the visitor has access.

// accessResponse contains secrets in plain text, so it must never be cached.
type accessResponse struct {
	api.Meta
	Cache string `header:"Cache-Control"`
	Body  *model.InstanceEndpoints
}

type accessInput struct {
	InstanceTarget
	api.ReadOptions
	HideSecrets bool `query:"hide_secrets" doc:"omit secret values, including those in URLs"`
}

func registerEndpoints(r *api.Router) {
	api.AddRoute(r, "GET /instances/{id}/access", "get-instance-access",
		"Get the URLs, commands and secrets for connecting to an instance",
		api.WithTarget(withFirstRank(getAccess)), api.ReturnsContents)
}

func getAccess(ctx context.Context, v *api.View, inst *model.Instance, in *accessInput) (*accessResponse, error) {
	// Callers who fail the owner check only see the instance's web apps, and only if those are shared with them.
	if err := v.CheckOwner(inst); err != nil {
		shared := inst.Spec.WebAccess != model.WebOwner || slices.Contains(inst.WebUsers, v.Caller.User)
		if !shared {
			return nil, err
		}
		return &accessResponse{Meta: v.Meta(), Cache: "no-store", Body: sharedWebApps(ctx, v, inst)}, nil
	}

	// With hide_secrets, return only the secrets' names, and strip their values from the URLs.
	secrets := secretNames(v, inst)
	expand := model.PathWithoutSecrets // handles the ${SECRET} placeholders in a port's path
	if !in.HideSecrets {
		var err error
		secrets, err = revealSecrets(ctx, v, inst)
		if err != nil {
			return nil, err
		}
		expand = withSecrets(secrets)
	}

	out := &model.InstanceEndpoints{
		Instance:  inst.ID,
		Name:      inst.Name,
		Status:    inst.Status,
		Endpoints: []model.Endpoint{},
		Secrets:   secrets,
		WebAccess: inst.Spec.WebAccess,
		Service:   v.Gate.ServiceInfo(ctx, v.View, inst),
	}

	if hasEndpoints(inst) {
		for _, e := range allEndpoints(v, inst, expand) {
			e.WebAppURL = v.Gate.WebAppURL(ctx, v.View, inst, e.Name)
			out.Endpoints = append(out.Endpoints, e)
		}
	}
	return &accessResponse{Meta: v.Meta(), Cache: "no-store", Body: out}, nil
}

func hasEndpoints(inst *model.Instance) bool {
	return inst.Status == model.StatusRunning || inst.Spec.IsService()
}

// sharedWebApps returns the endpoints that other members see when an instance's web apps are shared with them. These
// only have the web apps' URLs, without paths or secrets.
func sharedWebApps(ctx context.Context, v *api.View, inst *model.Instance) *model.InstanceEndpoints {
	out := &model.InstanceEndpoints{
		Instance:  inst.ID,
		Name:      inst.Name,
		Status:    inst.Status,
		Endpoints: []model.Endpoint{},
		Secrets:   map[string]string{},
		WebAccess: inst.Spec.WebAccess,
		Service:   v.Gate.ServiceInfo(ctx, v.View, inst),
	}

	for _, port := range inst.Spec.Ports {
		webApp := v.Gate.WebAppURL(ctx, v.View, inst, port.Name)
		if webApp != "" && hasEndpoints(inst) {
			out.Endpoints = append(out.Endpoints, model.Endpoint{
				Name:      port.Name,
				Protocol:  port.Protocol,
				WebAppURL: webApp,
			})
		}
	}
	return out
}

// allEndpoints returns an endpoint for each port of a running instance, starting with the published ports. expand
// either fills in the secrets in a path or removes them.
func allEndpoints(v *api.View, inst *model.Instance, expand func(path string) string) (endpoints []model.Endpoint) {
	addresses := v.OpenAddresses(inst)
	for _, info := range addresses {
		endpoints = append(endpoints, endpointOf(inst, info, expand))
	}

	for _, port := range inst.Spec.Ports {
		published := slices.ContainsFunc(addresses, func(a model.AccessInfo) bool { return a.Name == port.Name })
		if published {
			continue
		}

		endpoint := model.Endpoint{
			Name:     port.Name,
			Protocol: port.Protocol,
			Command:  "berth port-forward " + inst.Name + " " + model.ShellWord(cmp.Or(port.Name, port.Number)),
		}
		if port.HasWebApp() {
			endpoint.Path = expand(port.Path)
		}
		endpoints = append(endpoints, endpoint)
	}
	return endpoints
}

// InstanceEndpoints returns an endpoint for each of an instance's ports, starting with the open addresses, in the order
// in which PresentInstance lists them. The URLs include any secrets they need, so callers must call View.CheckOwner
// first.
func InstanceEndpoints(ctx context.Context, v *api.View, inst *model.Instance) ([]model.Endpoint, error) {
	secrets, err := revealSecrets(ctx, v, inst)
	if err != nil {
		return nil, err
	}
	return allEndpoints(v, inst, withSecrets(secrets)), nil
}

// revealSecrets is like openSecrets, but also writes an audit record. A secret such as a notebook's token lets its
// holder connect straight to a published port, which berth can't audit, so this is the only chance to record the
// access. Read-only callers receive no values, so they need no record.
func revealSecrets(ctx context.Context, v *api.View, inst *model.Instance) (map[string]string, error) {
	secrets, err := openSecrets(v, inst)
	if err != nil {
		return nil, err
	}
	if len(secrets) == 0 || v.Caller.ReadOnly {
		return secrets, nil
	}

	if err := v.Gate.RecordEntering(ctx, v.Caller, inst.ID, state.EnterForTokens); err != nil {
		return nil, err
	}
	return secrets, nil
}

// secretNames returns the secrets that a user needs to connect to an instance, each with an empty value. These are the
// ones that berth generated and the ones that appear in a URL.
func secretNames(v *api.View, inst *model.Instance) map[string]string {
	names := map[string]string{}
	for name := range inst.Secrets {
		if isGenerated(v, inst, name) || isUsedInURL(inst, name) {
			names[name] = ""
		}
	}
	return names
}

// openSecrets decrypts the secrets that secretNames lists, and no others. Read-only callers get empty values.
func openSecrets(v *api.View, inst *model.Instance) (map[string]string, error) {
	values := secretNames(v, inst)
	if v.Caller.ReadOnly {
		return values, nil
	}

	for name := range values {
		secret, err := v.Service.Cluster.Open(inst.Secrets[name])
		if err != nil {
			return nil, fmt.Errorf("read secret %s for instance %s: %w", name, inst.Name, err)
		}
		values[name] = secret.Reveal()
		v.MarkSecret() // turns off caching and compression for the response
	}
	return values, nil
}

// StartPath returns the path at which a port's web app opens, with secrets such as Jupyter's token filled in.
func StartPath(v *api.View, inst *model.Instance, port *model.Port) (string, error) {
	secrets, err := openSecrets(v, inst)
	if err != nil || port.Path == "" {
		return "/", err
	}
	return withSecrets(secrets)(port.Path), nil
}

// isGenerated reports whether the instance's template tells berth to generate a variable's value.
func isGenerated(v *api.View, inst *model.Instance, name string) bool {
	t := v.Template(inst.Template.Name)
	if t == nil {
		return false
	}
	return slices.ContainsFunc(t.Variables, func(variable model.Variable) bool {
		return variable.Name == name && variable.Generate
	})
}

// isUsedInURL reports whether a variable appears in the path of one of the instance's ports.
func isUsedInURL(inst *model.Instance, variable string) bool {
	uses := func(path string) bool { return strings.Contains(path, "${"+variable+"}") }
	return slices.ContainsFunc(inst.Spec.Ports, func(p model.Port) bool { return uses(p.Path) }) ||
		slices.ContainsFunc(inst.Access, func(i model.AccessInfo) bool { return uses(i.Path) })
}

// endpointOf returns the endpoint for a published port.
func endpointOf(inst *model.Instance, info model.AccessInfo, expand func(path string) string) model.Endpoint {
	e := model.Endpoint{Name: info.Name, Protocol: info.Protocol, Host: info.Host, Port: info.Port}
	switch info.Protocol {
	case "HTTP", "HTTPS":
		e.Path = expand(webAppPath(inst, info))
		address := net.JoinHostPort(info.Host, strconv.Itoa(info.Port))
		e.URL = strings.ToLower(info.Protocol) + "://" + address + e.Path
	case "SSH":
		// Quote the host, because it comes from an untrusted worker node and users paste this command into a shell.
		e.Command = fmt.Sprintf("ssh -p %d %s", info.Port, model.ShellWord(info.Host))
	}
	return e
}

// webAppPath returns the path that the node reported for a port, or else the path in the instance's spec.
func webAppPath(inst *model.Instance, info model.AccessInfo) string {
	if info.Path != "" {
		return info.Path
	}
	for _, port := range inst.Spec.Ports {
		if port.Name == info.Name {
			return port.Path
		}
	}
	return ""
}

// withSecrets returns a function that substitutes secrets into a path. The values are escaped so that they're valid in
// both the path and the query of a URL.
func withSecrets(secrets map[string]string) func(path string) string {
	escaped := map[string]string{}
	for name, value := range secrets {
		escaped[name] = strings.ReplaceAll(url.QueryEscape(value), "+", "%20")
	}
	return func(path string) string { return model.Expand(path, escaped) }
}
