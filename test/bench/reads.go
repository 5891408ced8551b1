package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/model"
)

var (
	readFor = sized(5*time.Second, 100*time.Millisecond)
	listed  = sized(10_000, 200) // workspaces, for the measurement of list requests
)

const readClients = 64

// measureReads measures repeated read requests over the control socket. The clients share the
// processors with berthd, so the clients avoid http.Client and JSON.
func (h *host) measureReads(ctx context.Context) ([]result, error) {
	inst, err := h.client.Instances.Create(ctx, newInstance("read", false))
	if err != nil {
		return nil, err
	}
	one, err := h.reads(ctx, "get an instance", "/instances/"+inst.ID)
	if err != nil {
		return nil, err
	}
	if err := h.makeWorkspaces(ctx); err != nil {
		return nil, err
	}
	page, err := h.reads(ctx, "list 100 of 10,000 workspaces", "/workspaces?limit=100")
	return append(one, page...), err
}

func (h *host) makeWorkspaces(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(readClients)
	for range listed {
		group.Go(func() error {
			_, err := h.client.Workspaces.Create(ctx, model.CreateWorkspaceRequest{})
			return err
		})
	}
	return group.Wait()
}

// reads measures a request beside an HTTP server that only sends the same answer.
func (h *host) reads(ctx context.Context, what, path string) ([]result, error) {
	path = "/berth/v1" + path
	bare, err := h.serveSameAnswer(ctx, path)
	if err != nil {
		return nil, err
	}
	defer bare.Close()
	baseline, bareErr := repeatRead(ctx, bare.Addr().String(), path)
	times, err := repeatRead(ctx, h.socket(), path)
	if err := errors.Join(err, bareErr); err != nil {
		return nil, err
	}
	name, seconds := fmt.Sprintf("API throughput: %s (%s)", what, clientCount(readClients)), readFor.Seconds()
	return []result{
		newResult(name, float64(len(times))/seconds, "/s").beside(float64(len(baseline)) / seconds).ratioAtLeast(0.4),
		newResult("… response time (99th percentile)", quantile(times, 0.99), "ms").beside(quantile(baseline, 0.99)).ratioAtMost(3),
	}, nil
}

// serveSameAnswer answers all requests on a new socket as berthd answers one request.
func (h *host) serveSameAnswer(ctx context.Context, path string) (net.Listener, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://berthd"+path, http.NoBody)
	if err != nil {
		return nil, err
	}
	response, err := h.http.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("unix", filepath.Join(h.dir, "bare.sock"))
	if err != nil {
		return nil, err
	}
	server := &http.Server{ReadHeaderTimeout: waitTimeout, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(body) })}
	go func() { _ = server.Serve(l) }() // ends with the listener
	return l, nil
}

// repeatRead lets all clients repeat a request for the time readFor, and returns the duration of each request.
func repeatRead(ctx context.Context, socket, path string) ([]time.Duration, error) {
	request, deadline := fmt.Appendf(nil, "GET %s HTTP/1.1\r\nHost: berthd\r\n\r\n", path), time.Now().Add(readFor)
	each := make([][]time.Duration, readClients)
	var group errgroup.Group
	for n := range readClients {
		group.Go(func() (err error) {
			each[n], err = readUntil(ctx, socket, deadline, request)
			return err
		})
	}
	err := group.Wait()
	return slices.Concat(each...), err
}

// readUntil repeats a request on one connection until the deadline, and returns the duration of
// each request.
func readUntil(ctx context.Context, socket string, deadline time.Time, request []byte) ([]time.Duration, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	reader := bufio.NewReader(conn)
	var times []time.Duration
	for began := time.Now(); began.Before(deadline) && ctx.Err() == nil; began = time.Now() {
		if _, err := conn.Write(request); err != nil {
			return nil, err
		}
		response, err := http.ReadResponse(reader, nil)
		if err != nil {
			return nil, err
		}
		if _, err := io.Copy(io.Discard, response.Body); err != nil {
			return nil, err
		}
		if response.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("read: %s", response.Status)
		}
		times = append(times, time.Since(began))
	}
	return times, nil
}
