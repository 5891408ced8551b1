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

// An endpoint is a port of an instance. There are up to three ways to reach one: as a web app through berthd's proxy,
// as a published port on the node, or with a command such as berth port-forward.

// webAppsOf returns the endpoints that have a web app URL, which has its own host name and requires a berth login.
func webAppsOf(access *model.InstanceEndpoints) []model.Endpoint {
	return slices.DeleteFunc(slices.Clone(access.Endpoints), func(e model.Endpoint) bool { return e.WebAppURL == "" })
}

// endpointText returns the URL, command or address to use for an endpoint.
func endpointText(e model.Endpoint) string {
	return cmp.Or(e.URL, e.Command, fmt.Sprintf("%s:%d", e.Host, e.Port))
}

// accessLines tells the user how to reach an instance. For a running instance, it lists the endpoints and the command
// to open a shell. For a pending one, it lists the commands to use later. A caller who isn't allowed to see the
// instance's secrets gets only the addresses.
func accessLines(ctx context.Context, cl *client.Client, inst *model.Instance) []string {
	if inst.Desired != model.DesiredRunning || inst.Kind == model.KindJob {
		return nil
	}

	// A service's URLs are shown even while it's pending or asleep.
	isUsableService := inst.IsService && inst.Status != model.StatusFailed
	if isUsableService || inst.Status == model.StatusRunning {
		return reachableAccessLines(ctx, cl, inst)
	}
	if inst.Status == model.StatusPending {
		return []string{
			"To open a shell once it's running: berth exec " + inst.Name,
			"To see its URLs: berth get " + inst.Name,
		}
	}
	return nil
}

// reachableAccessLines returns the accessLines of a running instance or a service.
func reachableAccessLines(ctx context.Context, cl *client.Client, inst *model.Instance) (lines []string) {
	access, err := cl.InstanceAccess(ctx, inst.ID)
	if err != nil { // fall back to the published addresses, which contain no secrets
		return output.Map(inst.Access, func(i model.AccessInfo) string { return withName(i.Name, accessURL(i)) })
	}
	if access.Service != nil {
		return serviceLines(cl, inst, access)
	}

	webApps := webAppsOf(access)
	lines = output.Map(webApps, func(e model.Endpoint) string { return withName(e.Name, e.WebAppURL) })
	for _, e := range access.Endpoints {
		if e.WebAppURL == "" || e.Port != 0 { // for a web app with no published port, its URL is enough
			lines = append(lines, withName(e.Name, endpointText(e)))
		}
	}

	if len(webApps) > 0 {
		lines = append(lines, "To open it in a browser: berth ui "+inst.Name)
	}

	// Suggest a shell, unless the caller can see nothing but web apps. Such a caller isn't allowed to open one.
	onlyWebApps := len(webApps) > 0 && len(directEndpoints(access)) == 0
	if !onlyWebApps {
		lines = append(lines, "To open a shell: berth exec "+inst.Name)
	}
	if advice := portForwardAdvice(ctx, cl, access); advice != "" {
		lines = append(lines, advice)
	}
	return lines
}

// directEndpoints returns the endpoints that can be reached without the web proxy, by a published port or a command.
func directEndpoints(access *model.InstanceEndpoints) []model.Endpoint {
	return slices.DeleteFunc(slices.Clone(access.Endpoints), func(e model.Endpoint) bool {
		return e.Command == "" && e.Port == 0
	})
}

// withName prefixes an address or command with its endpoint's name. The name goes first, so that the rest of the line
// is easy to copy.
func withName(name, address string) string {
	if name == "" {
		return address
	}
	return name + ": " + address
}

// portForwardAdvice suggests a port-forward command if the instance listens only on another machine's loopback
// address. Otherwise it returns an empty string.
func portForwardAdvice(ctx context.Context, cl *client.Client, access *model.InstanceEndpoints) string {
	onLoopback := slices.ContainsFunc(access.Endpoints, func(e model.Endpoint) bool { return cli.IsLoopback(e.Host) })
	if !onLoopback || !runsOnAnotherMachine(ctx, cl, access.Instance) {
		return ""
	}

	var names []string
	for _, e := range access.Endpoints {
		if e.Name != "" {
			names = append(names, model.ShellWord(e.Name))
		}
	}

	return fmt.Sprintf("This address only works on the instance's node. To connect from here: berth port-forward %s %s",
		access.Name, cmp.Or(strings.Join(names, " "), "PORT"))
}

// runsOnAnotherMachine reports whether an instance is known to run on a different machine than this command.
func runsOnAnotherMachine(ctx context.Context, cl *client.Client, instance string) bool {
	if u, err := url.Parse(cl.Address()); err == nil && u.Host != "" && !cli.IsLoopback(u.Hostname()) {
		return true
	}

	// We're talking to a server on this machine, so check whether the instance runs on that server's node.
	_, run := findLatestRun(ctx, cl, instance)
	if run == nil {
		return false
	}
	status, err := cl.Status(ctx)
	return err == nil && status.Server != run.Node
}
