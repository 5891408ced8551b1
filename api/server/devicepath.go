package server

import (
	"net/http"
	"regexp"

	"berth/api"
)

// deviceNamePath matches a path that names a GPU as NODE/INDEX or NODE/PCI-ADDRESS without escaping the slash, such as
// /berth/v1/devices/gpu-1/0 or /berth/v1/devices/gpu-1/00000000:07:00.0. The two groups capture what comes before and
// after that slash.
var deviceNamePath = regexp.MustCompile(
	`^(` + api.BasePath + `/devices/[^/]+)/((?:\d+|[^/]*(?::|%3[aA])[^/]*)(?:/.*)?)$`)

// withDeviceNames escapes the slash in a GPU's name, so that the name is a single path segment.
func withDeviceNames(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m := deviceNamePath.FindStringSubmatch(r.URL.EscapedPath()); m != nil {
			r = r.Clone(r.Context())
			r.URL.RawPath = m[1] + "%2F" + m[2]
		}
		next.ServeHTTP(w, r)
	})
}
