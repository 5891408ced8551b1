package client

import (
	"net/http"
	"testing"
)

func TestStatusesThatAreRepeated(t *testing.T) {
	for status, want := range map[int]bool{503: true, 429: true, 500: false} {
		if _, got := retryAfter(&http.Response{StatusCode: status, Header: http.Header{"Retry-After": {"1"}}}); got != want {
			t.Errorf("status %d: %t", status, got)
		}
	}
}
