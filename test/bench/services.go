package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"berth/model"
)

var serviceRequests = sized(1000, 5) // within the rate limit's burst

const (
	httpAddress = "127.0.0.1:33335" // outside berthd's port range
	chatPath    = "/v1/chat/completions"
	serviceURL  = "http://" + httpAddress + model.ModelsPath + chatPath
)

// measureServices calls a service by its model name with an API key, asleep and awake.
func (h *host) measureServices(ctx context.Context) ([]result, error) {
	key, err := h.setUpService(ctx)
	if err != nil {
		return nil, err
	}
	var starts, wakes []time.Duration
	for range startWarmUps + startRounds {
		start, err := h.cycleService(ctx)
		if err != nil {
			return nil, err
		}
		wake, err := timeChat(ctx, serviceURL, key)
		if err != nil {
			return nil, err
		}
		starts, wakes = append(starts, start), append(wakes, wake)
	}
	start, wake := median(starts[startWarmUps:]), median(wakes[startWarmUps:])
	proxied, direct, err := h.compareRequests(ctx, key)
	if err != nil {
		return nil, err
	}
	return []result{
		newResult("Response from a sleeping service, vs. `berth start` until the process starts", wake, "ms").beside(start),
		newResult("… time added by waking", wake-start, "ms").atMost(100),
		newResult("Response from an awake service, vs. an open connection to a published port", proxied, "ms").beside(direct),
		newResult("… time added to each request", proxied-direct, "ms").atMost(2),
	}, nil
}

// setUpService creates three instances: "service", "direct" with the same server on a published port, and "hog", which
// needs all GPUs. It returns a key for calling the service.
func (h *host) setUpService(ctx context.Context) (string, error) {
	err := h.stopDaemon()
	if h.variant.more = []string{"--http-listen", httpAddress}; err == nil {
		_, err = h.startDaemon(ctx)
	}
	if err != nil {
		return "", err
	}
	server := []string{"/bin/stamp", "http"}
	if _, err := h.client.PutTemplate(ctx, model.Template{Name: "service", Kind: model.KindInteractive,
		Spec: model.Spec{Image: imageName, Command: server, VolumePath: volumePath}}); err != nil {
		return "", err
	}
	service, direct, hog := newInstance("service", true), newInstance("direct", true), newInstance("hog", false)
	service.Template.Name, service.Serve, service.Models = "service", new(int64(containerPort)), []string{"bench"}
	service.Preemptible, service.Priority = new(true), new(-10)
	direct.Command, direct.Resources.GPUCount, hog.Resources.GPUCount = server, new(0), new(8)
	for _, request := range []model.CreateInstanceRequest{service, direct, hog} {
		if _, err := h.client.Instances.Create(ctx, request); err != nil {
			return "", err
		}
	}
	key, err := h.client.CreateKey(ctx, model.CreateKeyRequest{ServicesOnly: true})
	if err != nil {
		return "", err
	}
	return key.Secret, nil
}

// cycleService stops the service, times a manual start, and leaves it asleep. Preemption does that without an idle timeout.
func (h *host) cycleService(ctx context.Context) (time.Duration, error) {
	inst, err := h.client.Wait(ctx, "service", "running", waitTimeout, nil)
	if err != nil {
		return 0, err
	}
	_, err = h.client.StopInstance(ctx, inst.ID)
	if err := errors.Join(err, h.runIsOver(ctx, inst.Run)); err != nil {
		return 0, err
	}
	took, err := h.startInstance(ctx, inst.ID)
	if err != nil {
		return 0, err
	}
	if _, err := h.client.StartInstance(ctx, inst.ID); err != nil {
		return 0, err
	}
	if _, err := h.client.Wait(ctx, inst.ID, "running", waitTimeout, nil); err != nil {
		return 0, err
	}
	if _, err := h.startInstance(ctx, "hog"); err != nil {
		return 0, err
	}
	if inst, err = h.client.Instances.Get(ctx, inst.ID); err == nil && !inst.IsSleeping() {
		err = fmt.Errorf("the service isn't sleeping: %s", inst.Reason)
	}
	return took.running, err
}

// compareRequests alternates between the two servers, and returns the medians in milliseconds.
func (h *host) compareRequests(ctx context.Context, key string) (proxied, direct float64, err error) {
	access, err := h.client.InstanceAccess(ctx, "direct")
	if err != nil {
		return 0, 0, err
	}
	published, err := url.Parse(access.Endpoints[0].URL)
	if err != nil {
		return 0, 0, err
	}
	var times [2][]time.Duration
	for range serviceRequests {
		for i, target := range []string{serviceURL, "http://" + net.JoinHostPort("127.0.0.1", published.Port()) + chatPath} {
			took, err := timeChat(ctx, target, key)
			if err != nil {
				return 0, 0, err
			}
			times[i] = append(times[i], took)
		}
	}
	return median(times[0]), median(times[1]), nil
}

func timeChat(ctx context.Context, target, key string) (time.Duration, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, target, strings.NewReader(`{"model": "bench"}`+"\n"))
	if err != nil {
		return 0, err
	}
	request.Header.Set("Authorization", "Bearer "+key)
	began := time.Now()
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", target, response.Status, text)
	}
	return time.Since(began), err
}
