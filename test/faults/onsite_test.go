package faults

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"testing"

	"berth/api/client"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
)

// awaitOutput repeats a program on a host until its standard output and error match all patterns. The program may fail.
func (tr *faultTest) awaitOutput(h *hosts.Host, command string, patterns ...string) {
	tr.Helper()
	var out []byte
	tr.must(nil, hosts.Eventually(tr.Context(), func(ctx context.Context) error {
		cmd := h.NetworkCommand(ctx, "sh", "-c", "PATH="+bin+":$PATH; exec "+command)
		cmd.Env = append(cmd.Env, "BERTH_SOCKET="+h.Socket())
		out, _ = cmd.CombinedOutput()
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).Match(out) {
				return fmt.Errorf("%s on %s: no %q in:\n%.3000s", command, h.Name, pattern, out)
			}
		}
		return nil
	}))
	tr.Logf("%s$ %s\n%.600s", h.Name, command, out)
}

// startCamera starts a job on a host that prints a line and keeps running.
func (tr *faultTest) startCamera(h *hosts.Host, name string) {
	tr.Helper()
	ctx, first := tr.Context(), tr.rack.Hosts[0]
	tr.awaitReady(h)
	var archive bytes.Buffer
	tr.must(nil, ociarchive.Write(&archive, ociarchive.Options{Name: "demo:latest"}))
	tr.must(first.Client().ImportImage(ctx, &archive, client.ImportOptions{Node: h.Name}, nil))
	tr.must(first.Berth(ctx, "run", "-d", name, "--image", "demo:latest", "--on", h.Name, "--gpus", "1", "--max-duration", "1h",
		"--cpus", "0.1", "--memory", "64MiB", "--storage", "64MiB", "--", "sh", "-c", "echo frame 1; sleep 3000"))
	tr.awaitOutput(first, "berth logs "+name, "frame 1")
	tr.awaitOutput(first, "berth ps", name+".*RUNNING")
}

// A worker and a server are cut off. Both show their runs, logs and metrics, also after a restart and after a reboot.
func TestCutOffNodesAnswerOnSite(t *testing.T) {
	need.NoGPUDriver(t)
	tr := newRack(t, hosts.Config{Bin: bin, ServersOnly: 2, WithDriver: true}, 4)
	ctx, site := tr.Context(), tr.rack.Hosts[2:]
	for _, h := range site {
		h.Options = []string{"--metrics-listen", "0.0.0.0:7182", "--gpu-health-check=false"}
		tr.must(nil, h.Driver().Control("gpus=1"))
	}
	tr.must(nil, tr.rack.FormCluster(ctx, servers))
	for _, h := range site {
		tr.startCamera(h, "cam-"+h.Name)
	}
	tr.must(nil, tr.rack.DropPackets(ctx, append(hosts.Between(site, tr.rack.Hosts[:2]), hosts.Between(site[:1], site[1:])...)...))
	for _, h := range site {
		ask := func(status string) {
			tr.awaitOutput(h, "berth ps", "no leader|no server", "on "+h.Name, "cam-"+h.Name+" +default +root +"+status)
			tr.awaitOutput(h, "berth logs --tail 1 cam-"+h.Name, "frame 1")
			tr.awaitOutput(h, "curl -s http://"+h.Address()+":7182/metrics", "berth_device_temperature", "berth_build_info")
		}
		ask("RUNNING")
		tr.awaitOutput(h, "curl -s http://"+h.Address()+":7182/metrics", "berth_run_memory_bytes")
		h.Kill()
		tr.must(nil, h.Start())
		ask("RUNNING")
		tr.must(nil, h.Reboot(ctx))
		ask("LOST")
		tr.must(h.Berth(ctx, "logs", "--follow", "cam-"+h.Name))
		tr.awaitOutput(h, "curl -si http://localhost/local/runs --unix-socket "+filepath.Join(filepath.Dir(h.Socket()), "api.sock"), "401 Unauthorized")
	}
}

// The worker's packets get another source address and port, and it accepts no connections.
func TestWorkerBehindNAT(t *testing.T) {
	tr := newHosts(t, 1, 2)
	ctx, server, worker := tr.Context(), tr.rack.Hosts[0], tr.rack.Hosts[1]
	tr.must(nil, worker.NetworkCommand(ctx, "sh", "-ec", `ip addr add 10.78.0.99/32 dev lo
		iptables -t nat -A POSTROUTING -d `+server.Address()+` -j SNAT --to-source 10.78.0.99 --random
		iptables -A INPUT ! -i lo -m conntrack --ctstate NEW -j DROP`).Run())
	tr.must(nil, tr.rack.FormCluster(ctx, 1))
	tr.startCamera(worker, "cam")
	tr.awaitOutput(server, "berth exec cam -- echo hello", "^hello")
}
