package faults

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/hosts"
)

// Two of three servers are lost for good. The third server goes on alone with its complete
// state, the worker follows it, and the worker's container never stops. Then the lost servers
// come back with their old data, and join again with the command that their logs advise.
func TestLostMajority(t *testing.T) {
	tr := newFaultTest(t)
	tr.prepare()
	stay := tr.startContainer()
	ctx, left, gone := tr.Context(), tr.rack.Hosts[0], tr.rack.Hosts[1:servers]
	tr.must(nil, os.Chmod(tr.worker.Socket(), 0o666)) //nolint:gosec // a mistake that berth admin doctor finds
	openSocket := "ERROR: node " + tr.worker.Name + ": " + tr.worker.Socket() + " has mode 0666"
	tr.awaitStatus(gone[0], openSocket, "WARNING: the cluster key hasn't been saved") // the worker has snapshots
	for _, h := range gone {
		h.Kill()
	}
	tr.awaitStatus(left, "ERROR: the cluster has been read-only for ", "Start berthd on ", openSocket)
	impatient, cancel := context.WithTimeout(ctx, attempt)
	defer cancel()
	if _, err := left.Client().Workspaces.Create(impatient, model.CreateWorkspaceRequest{Slug: "too-few"}); err == nil {
		t.Fatal("one of three servers acknowledged a write")
	}
	if err := left.Stop(); err != nil {
		t.Fatal(err)
	}
	said, err := left.Berthd(ctx, "recover", "--yes")
	if err != nil {
		t.Fatal(err)
	}
	t.Log(said)
	if err := left.Start(); err != nil {
		t.Fatal(err)
	}
	if err := hosts.Eventually(ctx, func(ctx context.Context) error {
		_, err := left.Client().Workspaces.Create(ctx, model.CreateWorkspaceRequest{Slug: "goes-on"})
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if err := hosts.Eventually(ctx, func(ctx context.Context) error {
		inst, err := left.Client().Instances.Get(ctx, "stays")
		if err == nil && inst.Reason != "running" {
			err = fmt.Errorf("the instance is %s (%s: %s)", inst.Status, inst.Reason, inst.Message)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if pids := tr.worker.Containers()[stay.run]; !strings.Contains(fmt.Sprint(pids), fmt.Sprint(stay.pid)) {
		t.Errorf("process %d of the worker's run is gone, there are %v", stay.pid, pids)
	}
	for _, h := range gone {
		tr.must(nil, h.Start())
		tr.awaitEnd(h, left)
	}
	for _, h := range gone {
		if out, err := h.Berthd(ctx, "rejoin", left.Address()+":7181"); err != nil {
			t.Fatalf("the advised command on %s: %v\n%s", h.Name, err, out)
		}
		tr.must(nil, h.Start())
	}
	if err := tr.rack.WaitVoters(ctx, servers); err != nil {
		t.Fatal(err)
	}
	for _, h := range gone {
		if _, err := h.Client().Workspaces.Get(ctx, "goes-on"); err != nil {
			t.Errorf("%s doesn't have the workspace that was created after the recovery: %v", h.Name, err)
		}
	}
}

// awaitStatus waits until berth status on a host prints all texts.
func (tr *faultTest) awaitStatus(h *hosts.Host, texts ...string) {
	tr.Helper()
	tr.must(nil, hosts.Eventually(tr.Context(), func(ctx context.Context) error {
		said, err := h.Berth(ctx, "status")
		for _, text := range texts {
			if err != nil || !strings.Contains(said, text) {
				return fmt.Errorf("berth status on %s lacks %q: %v\n%s", h.Name, text, err, said)
			}
		}
		tr.Log(said)
		return nil
	}))
}
