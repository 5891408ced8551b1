package server

import (
	"net/http"

	"berth/api/inflight"
)

// trackResponse makes a restart of this worker wait for the response to r, if that response comes from a container. It
// returns the transport to forward r with, and a function to call once the response has been copied to the client.
func (a *API) trackResponse(r *http.Request, toServer http.RoundTripper) (_ http.RoundTripper, end func(), err error) {
	if !a.isForContainer(r) {
		return toServer, func() {}, nil
	}

	response, err := a.Responses.Add(r.Method == http.MethodGet)
	if err != nil {
		// berthd is restarting. Hold the request until berthd exits, because a client that's refused any earlier
		// would use up its retries before berthd is back.
		<-r.Context().Done()
		return nil, nil, err
	}
	return trackedTransport{toServer, response}, response.End, nil
}

// trackedTransport forwards a single request, and keeps response informed about the answer's progress.
type trackedTransport struct {
	toServer http.RoundTripper
	response *inflight.Response
}

func (t trackedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.toServer.RoundTrip(r)
	if err != nil {
		return nil, err
	}

	if res.StatusCode == http.StatusSwitchingProtocols {
		t.response.End() // a WebSocket has no end to wait for
	} else {
		res.Body = t.response.Body(res.Body)
	}
	return res, nil
}
