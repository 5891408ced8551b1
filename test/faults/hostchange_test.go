package faults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/hosts"
)

// Three servers and a worker get other addresses and other roles, while an instance with a volume and a published port
// runs on the worker. The container never stops.
func TestHostsChange(t *testing.T) {
	tr := newFaultTest(t)
	ctx, all := tr.Context(), tr.rack.Hosts
	if err := tr.rack.FormCluster(ctx, servers); err != nil {
		t.Fatal(err)
	}
	tr.startLab(tr.worker, model.Port{Name: "page", Number: "8080", Protocol: "HTTP", Publish: true})
	tr.must(all[0].Berth(ctx, "exec", "lab", "--", "httpd", "-p", "8080", "-h", "/data"))
	before := tr.worker.Containers()

	t.Log("the servers swap their addresses while berthd runs")
	tr.must(nil, tr.rack.Renumber(ctx, 2, 3, 1, 14))
	tr.awaitLab(all[:servers], before)

	t.Log("all hosts get new addresses while berthd is stopped")
	for _, h := range all {
		h.Kill()
	}
	tr.must(nil, tr.rack.Renumber(ctx, 21, 22, 23, 24))
	for _, h := range all {
		tr.must(nil, h.Start())
	}
	tr.eventually(func(ctx context.Context) error {
		if out, _ := tr.worker.Berth(ctx, "status"); !strings.Contains(out, "No response from 10.78.0.1:7181") ||
			!strings.Contains(out, "berthd connect ADDRESS") {
			return fmt.Errorf("the stranded worker says: %s", out)
		}
		return nil
	})
	tr.connect(all[0], all[1], all[2])
	tr.connect(tr.worker, all[2])
	tr.awaitLab(all[:servers], before)

	t.Log("the worker becomes the only server, and a worker again")
	tr.setRole(all[0], model.NodeServer, tr.worker)
	tr.setRole(tr.worker, model.NodeWorker, all[:servers]...)
	tr.awaitLab(all[servers:], before)
	if _, err := tr.worker.Berth(ctx, "admin", "node", "set", tr.worker.Name, "--role", "worker"); err == nil || !strings.Contains(err.Error(), "only server") {
		t.Errorf("the demotion of the last server: %v", err)
	}
	tr.setRole(tr.worker, model.NodeServer, all[0])
	tr.setRole(tr.worker, model.NodeWorker, tr.worker)
	tr.awaitLab(all[:1], before)
	for _, name := range []string{"raft", "secret.key"} {
		if _, err := os.Stat(filepath.Join(tr.worker.Data(), name)); err == nil {
			t.Errorf("the former server still has %s", name)
		}
	}
	if n, err := all[0].Client().Nodes.Get(ctx, tr.worker.Name); err != nil || n.Waiting != nil {
		t.Errorf("the hardware of the former server isn't accepted: %+v, %v", n, err)
	}
}

func (tr *faultTest) eventually(holds func(context.Context) error) {
	tr.Helper()
	tr.must(nil, hosts.Eventually(tr.Context(), holds))
}

// connect runs berthd connect on a host, as soon as a server answers.
func (tr *faultTest) connect(h *hosts.Host, to ...*hosts.Host) {
	tr.Helper()
	var addresses []string
	for _, server := range to {
		addresses = append(addresses, server.Address())
	}
	tr.eventually(func(ctx context.Context) error {
		_, err := h.Berthd(ctx, "connect", addresses...)
		return err
	})
}

// setRole runs berth admin node set on a server, once the cluster reaches the nodes.
func (tr *faultTest) setRole(on *hosts.Host, role string, nodes ...*hosts.Host) {
	tr.Helper()
	for _, h := range nodes {
		for {
			out, err := on.Berth(tr.Context(), "admin", "node", "set", h.Name, "--role", role)
			// A node that restarts misses heartbeats.
			if err != nil && (strings.Contains(err.Error(), "reachable") || strings.Contains(err.Error(), "would lose quorum")) {
				continue
			}
			if err != nil || !strings.Contains(out, "node "+h.Name+" updated (role "+role) {
				tr.Fatalf("%s as a %s: %q, %v", h.Name, role, out, err)
			}
			break
		}
	}
}

// awaitLab waits until the cluster has exactly these servers at their present addresses, and the instance lab answers
// through each server and at its published port. The containers of the worker must be the same as before.
func (tr *faultTest) awaitLab(want []*hosts.Host, before map[string][]int) {
	tr.Helper()
	tr.eventually(func(ctx context.Context) error {
		list, err := want[0].Client().Servers(ctx)
		if err != nil || len(list) != len(want) {
			return fmt.Errorf("the servers are %+v: %w", list, err)
		}
		for _, h := range want {
			if !slices.ContainsFunc(list, func(s model.Server) bool {
				return s.Name == h.Name && s.Address == h.Address()+":7181" && s.Voter && s.Healthy
			}) {
				return fmt.Errorf("the servers are %+v", list)
			}
			if text, err := h.Berth(ctx, "exec", "lab", "--", "cat", "/data/thesis"); err != nil || text != "thesis" {
				return fmt.Errorf("through %s, the file on the volume has %q: %w", h.Name, text, err)
			}
		}
		inst, err := want[0].Client().Instances.Get(ctx, "lab")
		if err != nil || len(inst.Access) != 1 || inst.Access[0].Host != tr.worker.Address() {
			return fmt.Errorf("the instance is %+v: %w", inst, err)
		}
		get := fmt.Sprintf(`exec 3<>/dev/tcp/%s/%d && printf 'GET /thesis HTTP/1.0\r\n\r\n' >&3 && cat <&3`, inst.Access[0].Host, inst.Access[0].Port)
		if page, err := tr.rack.Hosts[0].NetworkCommand(ctx, "bash", "-c", get).CombinedOutput(); err != nil || !strings.HasSuffix(string(page), "thesis\n") {
			return fmt.Errorf("the published port answers %q: %w", page, err)
		}
		return nil
	})
	for run, pids := range before {
		if after := tr.worker.Containers(); len(after[run]) == 0 || after[run][0] != pids[0] {
			tr.Fatalf("the processes were %v and are %v", before, after)
		}
	}
}
