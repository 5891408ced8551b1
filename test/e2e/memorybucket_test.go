package e2e

import (
	"net/http/httptest"
	"testing"

	"berth/test/support/membucket"
)

// startMemoryBucket returns the URL of a bucket for tests that need a backup, and aren't about S3.
func startMemoryBucket(t *testing.T) string {
	server := httptest.NewServer(&membucket.Server{})
	t.Cleanup(server.Close)
	return server.URL + "/lab"
}
