package workload

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/words"
	"berth/model"
	"berth/runtime/archive"
)

// originOf returns the scheme, host and port that the client connects to, or "" if it uses a socket.
func originOf(cl *client.Client) string {
	origin, _, _ := strings.Cut(cl.Address(), "/w/") // drop the workspace's path, if the address has one
	return strings.TrimRight(origin, "/")
}

// completeURLs makes a service's URLs absolute when berthd only knows their paths, using the address that the client
// connects to. info may be nil.
func completeURLs(cl *client.Client, info *model.ServiceInfo) *model.ServiceInfo {
	if info == nil || !strings.HasPrefix(info.URL, "/") {
		return info
	}

	full := *info
	full.URL = originOf(cl) + info.URL
	if info.ModelsURL != "" {
		full.ModelsURL = originOf(cl) + info.ModelsURL
	}
	return &full
}

// serviceRows returns the labeled URLs at which API clients can reach a service. info may be nil.
func serviceRows(inst *model.Instance, info *model.ServiceInfo) [][]string {
	if info == nil {
		return nil
	}

	rows := [][]string{{"URL", info.URL}}
	if info.ModelsURL != "" {
		models := strings.Join(inst.Models, ", ")
		rows = append(rows, []string{"OpenAI base URL", info.ModelsURL + " (" + models + ")"})
	}
	return rows
}

// serviceLines returns instructions for calling a service.
func serviceLines(cl *client.Client, inst *model.Instance, access *model.InstanceEndpoints) (lines []string) {
	info := completeURLs(cl, access.Service)
	for _, row := range serviceRows(inst, info) {
		lines = append(lines, strings.Join(row, ": "))
	}
	lines = append(lines, certificateAdvice(cl, info)...)
	for _, app := range webAppsOf(access) {
		lines = append(lines, "In a browser: "+app.WebAppURL)
	}

	if inst.IdleTimeout != nil && !inst.IsSleeping() {
		lines = append(lines, "Sleeps after "+words.Seconds(*inst.IdleTimeout)+" without requests")
	}
	if isSharedService(inst) {
		lines = append(lines, sharedServiceNote)
	}
	return append(lines, "To create a key for calling it: berth key create --services-only")
}

const sharedServiceNote = "Shared: callers can use the server's whole API, even to change or delete its models and data"

// isSharedService reports whether inst is a service that members other than its owner can call.
func isSharedService(inst *model.Instance) bool {
	return inst.IsService && (inst.WebAccess == model.WebMembers || len(inst.WebUsers) > 0)
}

// certificateAdvice says how to call a service if other clients would reject the certificate at its URLs. info is the
// result of completeURLs, and may be nil.
func certificateAdvice(cl *client.Client, info *model.ServiceInfo) []string {
	if info == nil {
		return nil
	}

	// Nothing is known about the certificate at any address but the client's own.
	path, sameOrigin := strings.CutPrefix(cmp.Or(info.ModelsURL, info.URL), originOf(cl)+"/")
	if !sameOrigin {
		return nil
	}

	switch cl.CertificateIssuer() {
	case client.IssuedByCluster:
		return tunnelAdvice(cl, info.LocalURL, path)
	case client.IssuedByPrivateCA:
		return []string{
			"Clients must trust the server's CA. Point SSL_CERT_FILE (Python) or NODE_EXTRA_CA_CERTS (Node.js) at it",
		}
	default:
		return nil
	}
}

// tunnelAdvice says how to call a service through an SSH tunnel when berthd uses its built-in TLS certificate. That
// certificate has no hostname, so it wouldn't help to give clients the cluster's CA. localURL is berthd's plain HTTP
// address on the server, or "" if it has none.
func tunnelAdvice(cl *client.Client, localURL, path string) []string {
	const problem = "Other clients reject berth's built-in certificate. Ask an operator to set tls.certificate"

	local, localErr := url.Parse(localURL)
	server, serverErr := url.Parse(cl.Address())
	if localErr != nil || serverErr != nil || local.Port() == "" {
		return []string{problem}
	}

	return []string{
		problem + ", or use a tunnel:",
		fmt.Sprintf("  ssh -N -L %s:%s %s", local.Port(), local.Host, server.Hostname()),
		fmt.Sprintf("  Then use this URL instead: http://127.0.0.1:%s/%s", local.Port(), path),
	}
}

// servesOldCode reports whether inst is a service whose process started before a sync changed its files. done is the
// outcome of that sync. A service that's asleep or queued will start with the new files.
func servesOldCode(ctx context.Context, cl *client.Client, inst *model.Instance, done archive.Outcome) bool {
	changed := len(done.Updated) > 0 || len(done.Deleted) > 0
	if !changed || !inst.IsService {
		return false
	}

	// Ask again, because a request may have woken the service during the sync.
	if current, err := cl.Instances.Get(ctx, inst.ID); err == nil {
		inst = current
	}

	run := inst.LatestRun
	return run != nil && (run.Phase == model.PhaseStarting || run.Phase == model.PhaseRunning)
}

// noteOldCode tells the user how to make a service pick up the files that were synced to it.
func noteOldCode(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance) {
	note := fmt.Sprintf("%s is still running the old code. To load the new code: berth restart %[1]s", inst.Name)
	a.PrintNote("%s", cli.NewNameResolver(ctx, cl).About(inst, note))
}

// noteSilentPorts points out web app ports that nothing is listening on yet, so that "running" isn't mistaken for
// "ready". It doesn't wait for them. berth only waits for a service's port, because the ports of other instances may
// stay unused for days.
func noteSilentPorts(ctx context.Context, a *cli.App, cl *client.Client, inst *model.Instance, ports []model.Port) {
	for _, p := range ports {
		number, err := strconv.Atoi(p.Number)
		if err != nil || !p.HasWebApp() {
			continue
		}

		// Connect only to find out whether anything is listening.
		conn, err := cl.Forward(ctx, inst.ID, number)
		if err != nil {
			a.PrintNote("  Port %d isn't listening yet. "+
				"To wait until a server is ready, use --serve %[1]d instead of -p", number)
			continue
		}
		conn.Close()
	}
}
