package link

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"berth/model"
	"berth/runtime/oci"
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
	if err != nil || string(text) != "{}" || cap(text) > 2*oci.MaxBlobAnswer {
		t.Errorf("%q with a capacity of %d bytes, %v", text, cap(text), err)
	}
}

type zeroReader struct{}

func (zeroReader) Read(p []byte) (int, error) { return len(p), nil }

// A refusal arrives complete up to the limit. Beyond the limit only its code arrives.
func TestGreetingLimit(t *testing.T) {
	const overhead = len(`{"code":"denied","message":""}`)
	for _, c := range []struct {
		size     int // of the message
		complete bool
	}{{maxGreeting - overhead, true}, {maxGreeting - overhead + 1, false}} {
		near, far := net.Pipe()
		refusal := model.Errorf(model.CodeDenied, "%s", strings.Repeat("x", c.size))
		go func() {
			defer near.Close()
			_ = writeGreeting(near, refusal)
		}()
		var got *model.Error
		err := readGreeting(far)
		if !errors.As(err, &got) || got.Code != model.CodeDenied || (got.Message == refusal.Message) != c.complete {
			t.Errorf("a message of %d bytes gave %.80v", c.size, err)
		}
		far.Close()
	}
}

func TestLongestGreeting(t *testing.T) {
	for size, isRead := range map[int]bool{maxGreeting: true, maxGreeting + 1: false} {
		near, far := net.Pipe()
		go func() {
			_, _ = far.Write(append([]byte{byte(size >> 8), byte(size)}, "{}"+strings.Repeat(" ", size-2)...))
		}()
		if err := readGreeting(near); errors.Is(err, ErrRefused) != isRead {
			t.Errorf("%d bytes: %v", size, err)
		}
		near.Close()
	}
}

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
