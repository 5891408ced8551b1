package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/runtime/containerd"
	"berth/test/support/ociarchive"
)

const (
	imageName    = "bench:latest"
	cgroupParent = "/berth"
	waitTimeout  = 30 * time.Second
	pollInterval = 2 * time.Millisecond
)

// host is a containerd and a berthd with simulated GPUs, and all their files.
type host struct {
	dir             string
	containerd      string // address of containerd
	archive         []byte // archive of the image for all containers
	client          *client.Client
	http            *http.Client     // connects to the control socket
	plainContainerd *plainContainerd // nil until opened

	variant variant // settings for the next start of berthd
	daemon  *exec.Cmd
	ended   chan struct{} // closed when berthd has ended
}

// variant has the settings that differ between the berthd processes of the benchmark.
type variant struct {
	name           string   // name of the data directory
	bridge, subnet string   // each variant has a different bridge and subnet
	gpus           []string // arguments that select the GPUs
	ownMounts      bool     // run berthd in a new mount namespace
	before         []string // command that prepares the namespace and then executes berthd
	env            []string // additional environment variables
	more           []string // additional arguments
}

var simulated = variant{
	name: "data", bridge: "berthbench0", subnet: "10.212.0.0/24",
	gpus: []string{"--simulate-gpus", "A100-SXM4-80GB:8", "--simulate-steady=true"},
}

func newHost() (*host, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("containers need root: sudo make bench")
	}
	for _, name := range []string{"berthd", "berth-helper"} {
		if _, err := os.Stat(filepath.Join("bin", name)); err != nil {
			return nil, fmt.Errorf("%w: run make build, and start this program in the folder of the Makefile", err)
		}
	}
	dir, err := os.MkdirTemp("", "berth-bench")
	if err != nil {
		return nil, err
	}
	h := &host{dir: dir, variant: simulated}
	h.http = &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", h.socket())
	}}}
	if h.client, err = client.New(client.Options{Socket: h.socket()}); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return h, nil
}

func (h *host) socket() string { return filepath.Join(h.dir, "berth.sock") }
func (h *host) data() string   { return filepath.Join(h.dir, h.variant.name) }

// close ends all processes and removes all resources of the benchmark.
func (h *host) close() error {
	h.client.Close()
	h.http.CloseIdleConnections()
	err := h.stopDaemon()
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	err = errors.Join(err, h.clear(ctx), containerd.Clear(ctx, filepath.Join(h.dir, "c"), cgroupParent))
	if h.plainContainerd != nil {
		err = errors.Join(err, h.plainContainerd.clear(ctx))
	}
	_ = os.Remove(plainState) // fails if the directory is in use
	if err != nil {
		return fmt.Errorf("clean up %s: %w", h.dir, err)
	}
	return os.RemoveAll(h.dir)
}

// setUp starts containerd and berthd, and adds an image and a template.
func (h *host) setUp(ctx context.Context) error {
	if err := h.makeImage(ctx); err != nil {
		return fmt.Errorf("make the image: %w", err)
	}
	var err error
	h.containerd, err = containerd.Spawn(ctx, containerd.SpawnConfig{Dir: filepath.Join(h.dir, "c"), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	if _, err := h.startDaemon(ctx); err != nil {
		return err
	}
	if _, err := h.client.ImportImage(ctx, bytes.NewReader(h.archive), client.ImportOptions{}, nil); err != nil {
		return err
	}
	_, err = h.client.PutTemplate(ctx, model.Template{
		Name: "bench",
		Spec: model.Spec{Image: imageName, Command: []string{"/bin/stamp"}, StopGrace: new(int64(5)), VolumePath: volumePath,
			Ports: []model.Port{{Name: "web", Number: strconv.Itoa(containerPort), Protocol: "HTTP", Publish: true}}},
		Kind: model.KindInteractive,
	})
	return err
}

// makeImage builds an image with the stamp program.
func (h *host) makeImage(ctx context.Context) error {
	binary := filepath.Join(h.dir, "stamp")
	build := exec.CommandContext(ctx, "go", "build", "-buildvcs=false", "-o", binary, "berth/test/bench/stamp")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	stamp, err := os.ReadFile(binary)
	if err != nil {
		return err
	}
	var archive bytes.Buffer
	err = ociarchive.Write(&archive, ociarchive.Options{
		Name: imageName, Busybox: os.Getenv("BERTH_BUSYBOX"), Files: map[string][]byte{"bin/stamp": stamp},
	})
	h.archive = archive.Bytes()
	return err
}

// startDaemon starts berthd and returns the time until berthd reported that it is ready.
func (h *host) startDaemon(ctx context.Context) (time.Duration, error) {
	log, err := os.Create(filepath.Join(h.dir, "log"))
	if err != nil {
		return 0, err
	}
	defer log.Close()
	line := append(slices.Clone(h.variant.before), h.commandLine("run")...)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Env = append(os.Environ(), h.variant.env...)
	cmd.Stdout, cmd.Stderr = log, log
	if h.variant.ownMounts {
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	}
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(ended)
	}()
	h.daemon, h.ended = cmd, ended
	err = h.waitUntil(ctx, "berthd is ready", h.checkReady)
	return time.Since(began), err
}

func (h *host) commandLine(verb string) []string {
	return append([]string{
		"bin/berthd", verb, "--config", "/dev/null", "--data-dir", h.data(), "--socket", h.socket(), "--http-listen", "",
		"--containerd-address", h.containerd, "--run-dir", filepath.Join(h.dir, "run"),
		"--network-bridge", h.variant.bridge, "--network-subnet", h.variant.subnet, "--log-level", "warn",
	}, slices.Concat(h.variant.gpus, h.variant.more)...)
}

// clear removes the mounts and networks of a berthd that has ended.
func (h *host) clear(ctx context.Context) error {
	if _, err := os.Stat(h.data()); err != nil {
		return nil // berthd never ran
	}
	line := h.commandLine("clear")
	if out, err := exec.CommandContext(ctx, line[0], line[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("berthd clear: %w: %s", err, out)
	}
	return nil
}

func (h *host) checkReady(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://berthd/readyz", http.NoBody)
	if err != nil {
		return err
	}
	response, err := h.http.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
		return fmt.Errorf("readyz: %s", text)
	}
	return nil
}

// stopDaemon shuts berthd down gracefully. Without a running berthd, stopDaemon does nothing.
func (h *host) stopDaemon() error {
	if h.daemon == nil {
		return nil
	}
	_ = h.daemon.Process.Signal(syscall.SIGTERM) // the process may have ended
	select {
	case <-h.ended:
		h.daemon = nil
		return nil
	case <-time.After(waitTimeout):
		_ = h.daemon.Process.Kill()
		<-h.ended
		return fmt.Errorf("berthd didn't stop within %s", waitTimeout)
	}
}

// waitUntil calls holds until holds returns nil, or until berthd ends.
func (h *host) waitUntil(ctx context.Context, what string, holds func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		err := holds(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: not within %s: %w", what, waitTimeout, err)
		case <-h.ended:
			return fmt.Errorf("%s: %w", what, h.exitError())
		case <-tick.C:
		}
	}
}

// exitError returns an error with the last log lines of a berthd that ended unexpectedly.
func (h *host) exitError() error {
	log, _ := os.ReadFile(filepath.Join(h.dir, "log"))
	return fmt.Errorf("berthd ended (%s); the end of its log: %s", h.daemon.ProcessState, log[max(0, len(log)-2000):])
}
