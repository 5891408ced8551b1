package polling

import "testing"

func TestIsRawPoll(t *testing.T) {
	for _, c := range []struct {
		request, headers string
		want             bool
	}{
		{"GET /metrics/", "Accept: */*", true},
		{"HEAD /healthz?full=1", "Accept: */*", true},
		{"GET /", "User-Agent: Uptime-Kuma/2.0", true},
		{"GET /api/kernels", "Sec-Fetch-Site: same-origin\r\nSec-Fetch-Mode: cors", true},
		{"GET /metrics", "Sec-Fetch-Site: none\r\nSec-Fetch-Mode: navigate", false},
		{"GET /v1/responses/1", "Sec-Fetch-Mode: cors", false}, // Node's fetch
		{"GET /channels", "Sec-Fetch-Site: same-origin\r\nUpgrade: websocket", false},
		{"POST /metrics", "Accept: */*", false},
		{"not", "HTTP", false},
	} {
		if got := IsRawPoll([]byte(c.request + " HTTP/1.1\r\n" + c.headers + "\r\n\r\n")); got != c.want {
			t.Errorf("%s with %q: got %t", c.request, c.headers, got)
		}
	}
}
