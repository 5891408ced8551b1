package link

import (
	"errors"
	"net"
	"strings"
	"testing"

	"berth/model"
)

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
