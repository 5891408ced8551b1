package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestRemoveAfterFailedLookup checks that rm deletes nothing that might be an array, whose results need --yes.
func TestRemoveAfterFailedLookup(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("rm sent %s %s", r.Method, r.URL)
		}
		w.WriteHeader(http.StatusInternalServerError)
	}))
	defer server.Close()
	rm := exec.Command("berth", "rm", "sweep")
	rm.Env = append(os.Environ(), "BERTH_ADDR="+server.URL, "HOME="+t.TempDir())
	if out, err := rm.CombinedOutput(); err == nil || !strings.Contains(string(out), "500 Internal Server Error") {
		t.Errorf("rm ended with %v, want the error of the lookup:\n%s", err, out)
	}
}
