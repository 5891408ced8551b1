package workload

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/model"
)

// An endpoint is a port of an instance. People reach it in up to three ways: as a page, through berthd's web proxy; as a
// published port of the host; or with a command such as berth port-forward.

// webAppsOf returns the endpoints that have a page address: a URL by host name, which needs a login at berth.
func webAppsOf(x *model.InstanceEndpoints) []model.Endpoint {
	return slices.DeleteFunc(slices.Clone(x.Endpoints), func(w model.Endpoint) bool { return w.WebAppURL == "" })
}

// endpointText returns the URL or the command that leads to an endpoint.
func endpointText(w model.Endpoint) string {
	return cmp.Or(w.URL, w.Command, fmt.Sprintf("%s:%d", w.Host, w.Port))
}

// accessLines returns the endpoints of an instance that has started and the command for a shell, or the commands that
// show the endpoints later. A caller without the right to see the secrets gets only the addresses.
func accessLines(ctx context.Context, cl *client.Client, inst *model.Instance) (lines []string) {
	switch {
	case inst.Desired != model.DesiredRunning || inst.Kind == model.KindJob:
		return nil
	case inst.IsService && inst.Status != model.StatusFailed:
	case inst.Status == model.StatusPending:
		return []string{"To open a shell once it's running: berth exec " + inst.Name, "To see its URLs: berth get " + inst.Name}
	case inst.Status != model.StatusRunning:
		return nil
	}

	access, err := cl.InstanceAccess(ctx, inst.ID)
	if err != nil {
		return output.Map(inst.Access, func(i model.AccessInfo) string { return withName(i.Name, accessURL(i)) })
	}
	if access.Service != nil {
		return serviceLines(cl, inst, access)
	}

	webApps := webAppsOf(access)
	lines = output.Map(webApps, func(w model.Endpoint) string { return withName(w.Name, w.WebAppURL) })
	for _, w := range access.Endpoints {
		if w.WebAppURL == "" || w.Port != 0 { // a page needs no port-forward
			lines = append(lines, withName(w.Name, endpointText(w)))
		}
	}

	if len(webApps) > 0 {
		lines = append(lines, "To open it in a browser: berth ui "+inst.Name)
	}
	if len(webApps) == 0 || len(directEndpoints(access)) > 0 { // a caller who sees only pages may open no shell
		lines = append(lines, "To open a shell: berth exec "+inst.Name)
	}
	if advice := portForwardAdvice(ctx, cl, access); advice != "" {
		lines = append(lines, advice)
	}
	return lines
}

// directEndpoints returns the endpoints that have a published port or a command, and so are reachable without a page.
func directEndpoints(x *model.InstanceEndpoints) []model.Endpoint {
	return slices.DeleteFunc(slices.Clone(x.Endpoints), func(w model.Endpoint) bool { return w.Command == "" && w.Port == 0 })
}

// withName puts the name of an endpoint before its address or command, so that the rest of the line can
// be copied.
func withName(name, address string) string {
	if name == "" {
		return address
	}
	return name + ": " + address
}

// portForwardAdvice returns a port-forward command if the instance listens only on the loopback
// address of another host.
func portForwardAdvice(ctx context.Context, cl *client.Client, access *model.InstanceEndpoints) string {
	local := slices.IndexFunc(access.Endpoints, func(w model.Endpoint) bool { return cli.IsLoopback(w.Host) })
	if local < 0 || !runsOnAnotherHost(ctx, cl, access.Instance) {
		return ""
	}

	var names []string
	for _, w := range access.Endpoints {
		if w.Name != "" {
			names = append(names, model.ShellWord(w.Name))
		}
	}

	return fmt.Sprintf("This address only works on the instance's node. To connect from here: berth port-forward %s %s",
		access.Name, cmp.Or(strings.Join(names, " "), "PORT"))
}

func runsOnAnotherHost(ctx context.Context, cl *client.Client, instance string) bool {
	if u, err := url.Parse(cl.Address()); err == nil && u.Host != "" && !cli.IsLoopback(u.Hostname()) {
		return true
	}
	_, run := findLatestRun(ctx, cl, instance)
	if run == nil {
		return false
	}
	status, err := cl.Status(ctx)
	return err == nil && status.Server != run.Node
}
