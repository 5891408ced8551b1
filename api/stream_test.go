package api

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"berth/model"
)

// slowReader sends a byte each second.
type slowReader struct{ sent int }

func (r *slowReader) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	r.sent++
	return copy(p, "x"), nil
}

// TestSlowUploads checks that a member can't occupy an import for long with a slow connection.
func TestSlowUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := &slowReader{}
		archive := &Upload{from: client, control: http.NewResponseController(httptest.NewRecorder()), HasMinRate: true}
		if _, err := io.Copy(io.Discard, archive); model.CodeOf(err) != model.CodeUnavailable || client.sent > 100 {
			t.Errorf("after %d s: %v", client.sent, err)
		}
	})
}
