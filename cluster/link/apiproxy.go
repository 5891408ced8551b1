package link

import (
	"net/http"
	"net/url"

	"berth/internal/resume"
)

// pathAPI is the path prefix for API requests within a session (a connection between two nodes). A worker doesn't serve
// the API itself, so it forwards its users' requests to a server.
const pathAPI = "/api"

// ServeAPI serves the requests that arrive through an APITransport. Each must carry the user's own credentials,
// because the node that forwards it has no API permissions.
func ServeAPI(mux *http.ServeMux, api http.Handler) {
	mux.Handle(pathAPI+"/", http.StripPrefix(pathAPI, api))
}

// APITransport returns a transport that sends API requests to the server at the other end of a session, regardless of
// the host in their URLs. Uploads and downloads go through bulk, and everything else through regular.
func APITransport(regular, bulk *http.Client) http.RoundTripper {
	return apiTransport{regular.Transport, bulk.Transport}
}

type apiTransport struct{ regular, bulk http.RoundTripper }

func (t apiTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	to := url.URL{Scheme: "http", Host: "peer", Path: pathAPI + r.URL.Path, RawQuery: r.URL.RawQuery}
	if r.URL.RawPath != "" {
		to.RawPath = pathAPI + r.URL.RawPath
	}
	r.URL = &to

	if r.Header.Get(resume.BulkHeader) != "" {
		return t.bulk.RoundTrip(r)
	}
	return t.regular.RoundTrip(r)
}
