package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"berth/model"
	"berth/test/support/hosts"
)

// TestPathBetweenHosts runs berth admin node check --with while the firewall of a worker drops packets, and while the worker
// crashes.
func TestPathBetweenHosts(t *testing.T) {
	tr := newHosts(t, 0, 2)
	ctx, server, worker := t.Context(), tr.rack.Hosts[0], tr.rack.Hosts[1]
	tr.must(nil, tr.rack.FormCluster(ctx, 1))
	tr.awaitReady(server)
	tr.awaitReady(worker)
	if out, err := server.Berth(ctx, "admin", "node", "get", worker.Name); !strings.Contains(out, "eth0 ("+worker.Address()+", MTU 1500)") {
		t.Errorf("the node has no interface for gangs: %v\n%s", err, out)
	}

	tr.dropArriving(worker, "udp dport 7182")
	tr.wantPathFailure("no packets received. Allow UDP port 7182 from "+server.Address()+" to "+worker.Address(),
		"packets reach "+server.Name+", but its replies are lost")
	tr.crashDuringPathTest(worker)

	tr.dropArriving(worker, "udp dport 7182 ip length 1500")
	tr.wantPathFailure("full-size packets are dropped")

	tr.dropArriving(worker, "udp dport 9")
	var out string
	tr.must(nil, hosts.Eventually(ctx, func(context.Context) (err error) { // a connection between nodes can break under load
		out, err = server.Berth(ctx, "admin", "node", "check", "--with", worker.Name, "-o", "json")
		return err
	}))
	var directions []model.PathDirection
	if err := json.Unmarshal([]byte(out), &directions); err != nil || len(directions) != 2 {
		t.Fatalf("%v: %s", err, out)
	}
	for i, d := range directions {
		from := tr.rack.Hosts[i]
		if d.From != from.Name || d.FromInterface != (model.NetworkInterface{Name: "eth0", Address: from.Address(), MTU: 1500}) ||
			d.PacketBytes != 1450 || d.BitsPerSecond <= 0 || d.RoundTripMicros <= 0 || d.Failure != "" {
			t.Errorf("%+v", d)
		}
	}
	tr.must(nil, hosts.Eventually(ctx, tr.checkNoPathTest))
}

// dropArriving replaces the rule of a host's firewall.
func (tr *faultTest) dropArriving(h *hosts.Host, match string) {
	tr.Helper()
	nft := h.NetworkCommand(tr.Context(), "nft", "-f", "-")
	nft.Stdin = strings.NewReader("table inet fault\ndelete table inet fault\n" +
		"table inet fault {\nchain in {\ntype filter hook input priority 0\n" + match + " drop\n}\n}\n")
	if out, err := nft.CombinedOutput(); err != nil {
		tr.Fatalf("%v: %s", err, out)
	}
}

// wantPathFailure waits until the test of the path between the first two hosts fails with these messages in its rows.
func (tr *faultTest) wantPathFailure(messages ...string) {
	tr.Helper()
	first, second := tr.rack.Hosts[0], tr.rack.Hosts[1]
	rows := "RESULT"
	for _, message := range messages {
		rows += `.*\n.* failed .*` + regexp.QuoteMeta(message)
	}
	want := regexp.MustCompile(rows)
	tr.must(nil, hosts.Eventually(tr.Context(), func(context.Context) error {
		out, err := first.Berth(tr.Context(), "admin", "node", "check", first.Name, "--with", second.Name)
		if err == nil || !strings.Contains(err.Error(), "gangs can't run across") || !want.MatchString(out) {
			return errors.Join(fmt.Errorf("want an error and %s, got:\n%s", want, out), err)
		}
		return nil
	}))
}

// crashDuringPathTest kills berthd while its host has the network of a test, and starts berthd again.
func (tr *faultTest) crashDuringPathTest(h *hosts.Host) {
	tr.Helper()
	first := tr.rack.Hosts[0]
	check := func(ctx context.Context) error {
		_, err := first.Berth(ctx, "admin", "node", "check", first.Name, "--with", h.Name)
		return err
	}
	ctx, cancel := context.WithCancel(tr.Context())
	var requests sync.WaitGroup
	requests.Go(func() { _ = hosts.Eventually(ctx, check) }) // fails, because the port is blocked
	err := hosts.Eventually(ctx, func(context.Context) error { _, err := os.Stat(pathTestDir(h)); return err })
	h.Kill()
	cancel()
	requests.Wait()
	tr.must(nil, err)
	tr.must(nil, hosts.Eventually(tr.Context(), func(ctx context.Context) error {
		if err := check(ctx); !regexp.MustCompile("node " + h.Name + " (isn't connected|is unreachable)").MatchString(fmt.Sprint(err)) {
			return errors.Join(errors.New("want a message about the node that is down"), err)
		}
		return nil
	}))
	tr.must(nil, h.Start())
	tr.must(nil, hosts.Eventually(tr.Context(), tr.checkNoPathTest))
}

func pathTestDir(h *hosts.Host) string { return filepath.Join(h.Data(), "network", "path-test") }

// checkNoPathTest returns an error if a host has the record of a test's network. The record is removed last.
func (tr *faultTest) checkNoPathTest(context.Context) error {
	for _, h := range tr.rack.Hosts {
		if _, err := os.Stat(pathTestDir(h)); err == nil {
			return fmt.Errorf("%s still has the network of the test", h.Name)
		}
	}
	return nil
}
