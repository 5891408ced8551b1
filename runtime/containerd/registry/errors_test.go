package registry

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/core/remotes/docker"
	remoteerrors "github.com/containerd/containerd/v2/core/remotes/errors"

	"berth/runtime"
)

// TestExplainError checks errors that the tests with a real registry don't cause.
func TestExplainError(t *testing.T) {
	e := &endpoint{registry: "r.lab", password: "sesame"}
	lost := &url.Error{Op: "Get", URL: "https://registry-1.docker.io/v2/", Err: &net.DNSError{Name: "registry-1.docker.io"}}
	if err := (&endpoint{registry: "docker.io", known: true}).explainError(lost); !strings.HasPrefix(err.Error(),
		"registry docker.io is unreachable: DNS lookup failed. Check the node's network") {
		t.Errorf("without a network: %v", err)
	}
	status := func(code int, where string) error {
		return remoteerrors.ErrUnexpectedStatus{StatusCode: code, Status: fmt.Sprint(code, " sesame"), RequestURL: where}
	}
	for _, test := range []struct {
		err  error
		want error
		word string
	}{
		{status(429, "https://r.lab/v2/a/manifests/1"), runtime.ErrRegistry, "rate limit"},
		{status(500, "https://r.lab/v2/a/manifests/1"), runtime.ErrRegistry, "500"},
		{errors.Join(status(403, "https://r.lab/v2/a/manifests/1"),
			docker.Errors{docker.Error{Message: strings.Repeat("sesame\n\x1b[31m", 100)}}), runtime.ErrDenied, "registry said"},
		{status(404, "https://r.lab/token"), runtime.ErrRegistry, "404"},
		{status(404, "https://r.lab/v2/a/blobs/b"), runtime.ErrNotFound, "no such image"},
		{&url.Error{Op: "Get", URL: "https://store/?X-Signature=sesame", Err: &net.DNSError{Name: "store", IsNotFound: true}},
			runtime.ErrRegistry, "no public address"},
		{&url.Error{Op: "Get", URL: "https://store/?X-Signature=sesame", Err: context.DeadlineExceeded}, runtime.ErrRegistry, "timed out"},
		{&url.Error{Op: "Get", URL: "https://store/?X-Signature=sesame", Err: errors.New("odd sesame")}, runtime.ErrRegistry, "odd …"},
	} {
		err := error(e.explainError(fmt.Errorf("failed to do request: %w", test.err)))
		if !errors.Is(err, test.want) || !strings.Contains(err.Error(), test.word) ||
			strings.Contains(err.Error(), "sesame") || !strings.Contains(err.Error(), "r.lab") ||
			len(err.Error()) > 1000 || strings.ContainsAny(err.Error(), "\n\x1b") {
			t.Errorf("%v becomes %v, want %v and %q", test.err, err, test.want, test.word)
		}
	}
}
