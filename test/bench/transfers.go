package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"berth/api/client"
	"berth/model"
)

var (
	forwardedBytes = sized(int64(1<<30), 1<<20)
	delayedBytes   = sized(int64(128<<20), 1<<20)
	copiedFiles    = sized(20_000, 200)
	transferRounds = sized(3, 1)
)

const tlsPort = "33334" // outside berthd's port range

// measureForwarding reads through a forwarded connection, and, for comparison, through the published port.
func (h *host) measureForwarding(ctx context.Context) ([]result, error) {
	inst, err := h.runWithDisk(ctx, "forwarding")
	if err != nil {
		return nil, err
	}
	near, err := h.compareForwarding(ctx, h.client, inst.ID, "127.0.0.1", forwardedBytes)
	if err != nil {
		return nil, err
	}
	return []result{newResult("Port forwarding throughput (1 GiB transfer)", near.forwarded, "MB/s").beside(near.direct).ratioAtLeast(0.3)}, nil
}

// measureDelayedForwarding does the same with a client that is far away and connects to the TLS port.
func (h *host) measureDelayedForwarding(ctx context.Context) (results []result, err error) {
	network, err := openDelayedNetwork(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, network.close()) }()
	if err := h.restartWith(ctx, fmt.Sprintf("tls_listen = %q\n[tls]\napi = true\n[network]\npublish_address = %q\n",
		net.JoinHostPort(hostAddress, tlsPort), hostAddress)); err != nil {
		return nil, err
	}
	inst, err := h.runWithDisk(ctx, "forwarding")
	if err != nil {
		return nil, err
	}
	far, err := h.farClient(ctx)
	if err != nil {
		return nil, err
	}
	defer far.Close()
	speed, err := h.compareForwarding(ctx, far, inst.ID, farAddress, delayedBytes)
	if err != nil {
		return nil, err
	}
	return []result{newResult("Port forwarding throughput (128 MiB transfer, 50 ms round trip)", speed.forwarded, "MB/s").beside(speed.direct).ratioAtLeast(0.8)}, nil
}

// farClient returns a client that connects through the delayed network.
func (h *host) farClient(ctx context.Context) (*client.Client, error) {
	key, err := h.client.CreateKey(ctx, model.CreateKeyRequest{Kind: model.KeyAdmin, User: "bench"})
	if err != nil {
		return nil, err
	}
	options := client.Options{Addr: "https://" + net.JoinHostPort(farAddress, tlsPort), Token: key.Secret}
	if options.CAHash, err = client.FetchAuthority(ctx, options); err != nil {
		return nil, err
	}
	return client.New(options)
}

// forwardingSpeed has speeds in MB/s.
type forwardingSpeed struct{ forwarded, direct float64 }

// compareForwarding reads through a forwarded connection, and, for comparison, from the published port at an address of
// this host.
func (h *host) compareForwarding(ctx context.Context, c *client.Client, inst, address string, size int64) (forwardingSpeed, error) {
	access, err := h.client.InstanceAccess(ctx, inst)
	if err != nil {
		return forwardingSpeed{}, err
	}
	published, err := url.Parse(access.Endpoints[0].URL)
	if err != nil {
		return forwardingSpeed{}, err
	}
	var forwarded, direct []time.Duration
	for range transferRounds {
		var stream model.Stream
		if err := h.waitUntil(ctx, "the program in the container listens", func(ctx context.Context) (err error) {
			stream, err = c.Forward(ctx, inst, containerPort)
			return err
		}); err != nil {
			return forwardingSpeed{}, err
		}
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(address, published.Port()))
		if err != nil {
			return forwardingSpeed{}, errors.Join(err, stream.Close())
		}
		for _, c := range []struct {
			from  io.ReadCloser
			times *[]time.Duration
		}{{stream, &forwarded}, {conn, &direct}} {
			began := time.Now()
			_, err := io.CopyN(io.Discard, c.from, size)
			*c.times = append(*c.times, time.Since(began))
			if err := errors.Join(err, c.from.Close()); err != nil {
				return forwardingSpeed{}, fmt.Errorf("read %d bytes: %w", size, err)
			}
		}
	}
	speed := func(times []time.Duration) float64 { return float64(size) / 1e6 / (median(times) / 1000) }
	return forwardingSpeed{speed(forwarded), speed(direct)}, nil
}

// measureCopies copies a directory of small files into a container and back with `berth cp`, and, for comparison, with
// tar through containerd's client.
func (h *host) measureCopies(ctx context.Context) ([]result, error) {
	inst, err := h.runWithDisk(ctx, "copies")
	if err != nil {
		return nil, err
	}
	dir, content := filepath.Join(h.dir, "files"), bytes.Repeat([]byte("x"), 1024)
	for i := range copiedFiles {
		file := filepath.Join(dir, strconv.Itoa(i/100), strconv.Itoa(i))
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, content, 0o600)); err != nil {
			return nil, err
		}
	}
	ctr := fmt.Sprintf("ctr -a %s -n berth task exec --exec-id x%%d %s", h.containerd, inst.Run)
	berth := "bin/berth --socket " + h.socket() + " cp "
	var times [4][]time.Duration
	for round := range transferRounds {
		// The copies on the host stay until the step ends: after a deletion, ext4 is slow for whichever program writes next.
		out := filepath.Join(h.dir, fmt.Sprint("out-", round))
		for i, line := range []string{
			berth + dir + " copies:/tmp/in",
			"tar -cf - -C " + dir + " . | " + fmt.Sprintf(ctr, 2*round) + " sh -c 'mkdir /tmp/tar && tar -xf - -C /tmp/tar'",
			berth + "copies:/tmp/in " + out + "-berth",
			"mkdir " + out + " && " + fmt.Sprintf(ctr, 2*round+1) + " tar -cf - -C /tmp/tar . | tar -xf - -C " + out,
		} {
			began := time.Now()
			if text, err := exec.CommandContext(ctx, "sh", "-c", line).CombinedOutput(); err != nil {
				return nil, fmt.Errorf("%s: %w: %s", line, err, text)
			}
			times[i] = append(times[i], time.Since(began))
		}
		root, err := rootOf(inst.Run)
		if err != nil {
			return nil, err
		}
		for _, copied := range []string{root + "/tmp/in", root + "/tmp/tar"} {
			if err := os.RemoveAll(copied); err != nil {
				return nil, err
			}
		}
	}
	return []result{
		newResult(fmt.Sprintf("Copy %s small files into an instance", count(copiedFiles)), median(times[0]), "ms").beside(median(times[1])).ratioAtMost(1.2),
		newResult(fmt.Sprintf("Copy %s small files out of an instance", count(copiedFiles)), median(times[2]), "ms").beside(median(times[3])).ratioAtMost(1.2),
	}, os.RemoveAll(dir)
}
