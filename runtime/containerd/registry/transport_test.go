package registry

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"berth/runtime"
	"berth/runtime/imagearchive"
)

// TestLoginAfterRedirect checks that only the first server gets a login, and that redirects end.
func TestLoginAfterRedirect(t *testing.T) {
	first := httptest.NewRequest(http.MethodGet, "https://r.lab/v2/", nil)
	for _, c := range []struct {
		target         string
		redirects      int
		same, followed bool
	}{
		{"https://r.lab/a", maxRedirects - 1, true, true}, {"https://r.lab/a", maxRedirects, true, false},
		{"http://r.lab/a", 1, false, true}, {"https://other.lab/a", 1, false, true},
	} {
		request, via := httptest.NewRequest(http.MethodGet, c.target, nil), slices.Repeat([]*http.Request{first}, c.redirects)
		request.Header.Set("Authorization", "secret")
		if err := new(connections).tokenClient().CheckRedirect(request, via); (err == nil) != (c.same && c.followed) {
			t.Errorf("%+v: the request for a token: %v", c, err)
		}
		if err := dropCredentials(request, via); (err == nil) != c.followed || (request.Header.Get("Authorization") != "") != c.same {
			t.Errorf("%+v: %v, headers %v", c, err, request.Header)
		}
	}
}

// sizedAnswers is a server whose answers have this number of bytes.
type sizedAnswers int

func (size sizedAnswers) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{Body: io.NopCloser(bytes.NewReader(make([]byte, size)))}, nil
}

func TestSizeOfDocuments(t *testing.T) {
	for size, want := range map[sizedAnswers]bool{imagearchive.MaxDocument: true, imagearchive.MaxDocument + 1: false} {
		response, _ := limitedTransport{size}.RoundTrip(nil)
		_, err := io.ReadAll(response.Body)
		if (err == nil) != want || err != nil && !errors.Is(new(endpoint).explainError(err), runtime.ErrInvalid) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
