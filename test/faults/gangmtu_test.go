package faults

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"berth/api/client"
	"berth/test/support/hosts"
	"berth/test/support/ociarchive"
)

// TestGangAcrossWrongMTU checks that a gang names the MTU instead of starting while the network drops large packets, and
// that it starts once an operator has followed the advice.
func TestGangAcrossWrongMTU(t *testing.T) {
	tr := newHosts(t, 0, 2)
	ctx := t.Context()
	first := tr.rack.Hosts[0]
	second := tr.rack.Hosts[1]
	tr.must(nil, tr.rack.FormCluster(ctx, 1))

	var image bytes.Buffer
	tr.must(nil, ociarchive.Write(&image, ociarchive.Options{}))
	for _, h := range tr.rack.Hosts {
		tr.awaitReady(h)
		tr.must(first.Client().ImportImage(ctx, bytes.NewReader(image.Bytes()), client.ImportOptions{Node: h.Name}, nil))
	}

	// The rule only hits the packets of gangs, so that the nodes stay connected.
	const dropLarge = "table ip fault { chain input { type filter hook input priority -10; udp dport 7182 ip length > 1400 drop; }; }"
	tr.must(second.NetworkCommand(ctx, "nft", dropLarge).Output())

	// Each rank needs all GPUs of a node.
	tr.must(first.Berth(ctx, "run", "-d", "train", "--gang", "2", "--gpus", "2", "--cpus", "0.1", "--memory", "128MiB",
		"--storage", "64MiB", "--restart", "on-unreachable:1h", "--image", "demo:latest", "--", "true"))
	tr.awaitWaitingGang("train", `^gang_unreachable: full-size packets \(MTU 1500\) are dropped between .* lower it on both nodes`)

	stopped, err := first.Client().Runs.Get(ctx, tr.latestRun("train-0").Replaces)
	tr.must(nil, err)
	if !strings.Contains(stopped.Message, "MTU 1500") || !strings.Contains(stopped.Message, second.Address()) {
		t.Errorf("the first run doesn't name the MTU and the node: %s", stopped.Message)
	}

	// Lowering the MTU on one node is enough for TCP, so the other node's rank must accept it too.
	tr.must(second.NetworkCommand(ctx, "ip", "link", "set", "eth0", "mtu", "1400").Output())
	tr.must(nil, hosts.Eventually(ctx, func(ctx context.Context) error {
		out, err := first.Berth(ctx, "admin", "node", "get", second.Name)
		if err != nil {
			return err
		}
		if !strings.Contains(out, "eth0 ("+second.Address()+", MTU 1400)") {
			return fmt.Errorf("the node doesn't show its new MTU:\n%s", out)
		}
		return nil
	}))
	tr.must(first.Berth(ctx, "admin", "node", "uncordon", second.Name))
	tr.must(first.Berth(ctx, "wait", "train"))
}
