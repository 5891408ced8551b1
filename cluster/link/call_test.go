package link

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"berth/model"
	"berth/model/oci"
)

func TestBodyLimit(t *testing.T) {
	for _, c := range []struct {
		size    int64
		refused bool
	}{{maxJSONBytes, false}, {maxJSONBytes + 1, true}} {
		text, err := readAll(io.LimitReader(zeroReader{}, c.size), maxJSONBytes, -1)
		if (err != nil) != c.refused {
			t.Errorf("a body of %d bytes gave %d bytes, %v", c.size, len(text), err)
		}
	}
}

// TestAnnouncedSize checks that a peer can't make this node reserve much memory by announcing a large answer.
func TestAnnouncedSize(t *testing.T) {
	text, err := readAll(strings.NewReader("{}"), maxJSONBytes, maxJSONBytes)
	if err != nil || string(text) != "{}" || cap(text) > 2*oci.MaxBlobResponse {
		t.Errorf("%q with a capacity of %d bytes, %v", text, cap(text), err)
	}
}

type zeroReader struct{}

func (zeroReader) Read(p []byte) (int, error) { return len(p), nil }

// Only a complete error of berthd is passed on as the error of the peer.
func TestReadError(t *testing.T) {
	denied := `{"code":"` + string(model.CodeDenied) + `"`
	for body, want := range map[string]model.Code{denied + "}": model.CodeDenied, denied + `,"message":1}`: model.CodeInternal, "{}": model.CodeInternal} {
		res := &http.Response{Header: http.Header{"Content-Type": {errorType}}, Body: io.NopCloser(strings.NewReader(body))}
		if err := readError(res, "/"); model.CodeOf(err) != want {
			t.Errorf("%s: %v", body, err)
		}
	}
}
