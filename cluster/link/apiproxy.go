package link

import (
	"net/http"
	"net/url"

	"berth/internal/resume"
)

// pathAPI is the prefix for API requests in a session. A worker has no API and passes the
// requests of its users on to a server.
const pathAPI = "/api"

// ServeAPI answers the requests that come through an APITransport. Each request must have the
// credentials of its user: the node between user and server has no rights of its own.
func ServeAPI(mux *http.ServeMux, api http.Handler) {
	mux.Handle(pathAPI+"/", http.StripPrefix(pathAPI, api))
}

// APITransport sends API requests to the server at the other end of a session, whatever host
// their URLs name. Uploads and downloads use bulk.
func APITransport(c, bulk *http.Client) http.RoundTripper {
	return apiTransport{c.Transport, bulk.Transport}
}

type apiTransport struct{ next, bulk http.RoundTripper }

func (w apiTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	to := url.URL{Scheme: "http", Host: "peer", Path: pathAPI + r.URL.Path, RawQuery: r.URL.RawQuery}
	if r.URL.RawPath != "" {
		to.RawPath = pathAPI + r.URL.RawPath
	}
	r.URL = &to
	if r.Header.Get(resume.BulkHeader) != "" {
		return w.bulk.RoundTrip(r)
	}
	return w.next.RoundTrip(r)
}
