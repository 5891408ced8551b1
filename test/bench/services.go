package main

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"berth/model"
)

const (
	containerPort = 8888
	plainPort     = 23333 // below berthd's port range and the ephemeral ports
)

// serviceFlags start a service that any other run preempts. That puts it to sleep without waiting for an idle timeout.
var serviceFlags = fmt.Sprintf(" --serve %d --models bench --preemptible --priority -10 ", containerPort)

// endpoint is the address of an OpenAI-compatible API, and its key.
type endpoint struct{ url, key string }

// plainEndpoint is a server that runs without berth.
var plainEndpoint = endpoint{url: fmt.Sprint("http://127.0.0.1:", plainPort), key: "none"}

// modelsEndpoint returns the endpoint that berthd offers for its services.
func (n node) modelsEndpoint() endpoint {
	key := must(n.Client().CreateKey(n.b.ctx, model.CreateKeyRequest{ServicesOnly: true}))
	address, stop, err := n.ForwardWeb()
	check(err)
	n.b.cleanup(func(context.Context) error { return stop() })
	return endpoint{url: "http://" + address + model.ModelsPath, key: key.Secret}
}

// postChat sends a chat request on a new connection.
func (b *bench) postChat(e endpoint, body string) (*http.Response, error) {
	url := e.url + "/v1/chat/completions"
	request := must(http.NewRequestWithContext(b.ctx, http.MethodPost, url, strings.NewReader(body)))
	request.Header.Set("Authorization", "Bearer "+e.key)
	request.Header.Set("Content-Type", "application/json")

	transport := &http.Transport{DisableKeepAlives: true}
	return transport.RoundTrip(request)
}
