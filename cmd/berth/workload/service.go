package workload

import (
	"context"
	"strconv"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/words"
	"berth/model"
)

// completeURLs makes a service's URLs absolute when berthd only knows their paths, using the address that the client
// connects to. info may be nil.
func completeURLs(cl *client.Client, info *model.ServiceInfo) *model.ServiceInfo {
	origin, _, _ := strings.Cut(cl.Address(), "/w/") // drop the workspace's path, if the address has one
	if info == nil || !strings.HasPrefix(info.URL, "/") || !strings.HasPrefix(origin, "http") {
		return info
	}

	full := &model.ServiceInfo{URL: origin + info.URL}
	if info.ModelsURL != "" {
		full.ModelsURL = origin + info.ModelsURL
	}
	return full
}

// serviceRows returns the labeled URLs at which API clients can reach a service. info may be nil.
func serviceRows(inst *model.Instance, info *model.ServiceInfo) [][]string {
	if info == nil {
		return nil
	}

	rows := [][]string{{"URL", info.URL}}
	if info.ModelsURL != "" {
		rows = append(rows, []string{"OpenAI base URL", info.ModelsURL + " (" + strings.Join(inst.Models, ", ") + ")"})
	}
	return rows
}

// serviceLines returns instructions for calling a service.
func serviceLines(cl *client.Client, inst *model.Instance, access *model.InstanceEndpoints) (lines []string) {
	for _, row := range serviceRows(inst, completeURLs(cl, access.Service)) {
		lines = append(lines, strings.Join(row, ": "))
	}
	for _, w := range webAppsOf(access) {
		lines = append(lines, "In a browser: "+w.WebAppURL)
	}
	if inst.IdleTimeout != nil && !inst.IsSleeping() {
		lines = append(lines, "Sleeps after "+words.Seconds(*inst.IdleTimeout)+" without requests")
	}
	return append(lines, "To create a key for calling it: berth key create --services-only")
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
			a.PrintNote("  Port %d isn't listening yet. To wait until a server is ready, use --serve %[1]d instead of -p",
				number)
			continue
		}
		conn.Close()
	}
}
