package connlimit

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"berth/test/support/tier"
)

// The slow request of a stranger ends alone: the connection of the proxy and the requests of other clients go on.
func TestRequestsOfASharedConnection(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		l := New(0)
		shared, raw := connect(l, "192.0.2.1")
		start := func(user string) (request context.Context) {
			r := httptest.NewRequestWithContext(context.WithValue(t.Context(), contextKey{}, shared), "GET", "/", nil)
			began := make(chan context.Context)
			go ServeShared(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if user != "" {
					FromContext(r.Context()).SetClient(user)
				}
				began <- r.Context()
				<-r.Context().Done()
			}), httptest.NewRecorder(), r)
			return <-began
		}
		ofAnna, ofUnauthenticatedClient := start("anna"), start("")
		time.Sleep(anonymousTimeout)
		synctest.Wait()
		if ofUnauthenticatedClient.Err() == nil || ofAnna.Err() != nil || raw.closed.Load() || l.anonymous.size != 0 || l.authenticated.size != 1 {
			t.Errorf("stranger: %v, anna: %v, closed: %v, counted: %d and %d", ofUnauthenticatedClient.Err(), ofAnna.Err(), raw.closed.Load(), l.anonymous.size, l.authenticated.size)
		}
	})
}
