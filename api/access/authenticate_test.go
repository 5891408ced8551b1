package access

import (
	"net/http"
	"testing"

	"berth/model"
)

func TestKindsOfRequests(t *testing.T) {
	mayRead := func(r *http.Request) bool { return checkReadOnly(r, Principal{ReadOnly: true}) == nil }
	isFromSocketUser := func(r *http.Request) bool { return checkSocketRequest(r) == nil }
	const site, mode, dest = "Sec-Fetch-Site", "Sec-Fetch-Mode", "Sec-Fetch-Dest"
	for i, c := range []struct {
		is   func(*http.Request) bool
		r    *http.Request
		want bool
	}{
		{mayRead, newRequest("GET", "/"), true},
		{mayRead, newRequest("HEAD", "/"), true},
		{mayRead, newRequest("POST", "/"), false},
		{mayRead, newRequest("GET", "/", "Upgrade", "websocket"), false},
		{isSameOrigin, newRequest("GET", "/", site, "none"), true},
		{isSameOrigin, newRequest("POST", "/", site, "none"), false},
		{isSameOrigin, newRequest("GET", "/", site, "none", "Upgrade", "websocket"), false},
		{isNavigation, newRequest("GET", "/", mode, "navigate", dest, "document"), true},
		{isNavigation, newRequest("POST", "/", mode, "navigate", dest, "document"), false},
		{isNavigation, newRequest("GET", "/", mode, "cors", dest, "document"), false},
		{isNavigation, newRequest("GET", "/", mode, "navigate", dest, "iframe"), false},
		{isOwnHost, newRequest("GET", "http://[::1]:7180/"), true},
		{isOwnHost, newRequest("GET", "http://10.0.0.1/"), false},
		{isOwnHost, newRequest("GET", "http://berth/"), false},
		{isFromSocketUser, newRequest("GET", "http://berth/"), true},
		{isFromSocketUser, newRequest("GET", "http://127.0.0.1/"), true},
		{isFromSocketUser, newRequest("GET", "http://evil.example/"), false},
		{isRootServiceWorker, newRequest("GET", "/sw.js", "Service-Worker", "script"), true},
		{isRootServiceWorker, newRequest("GET", "/lab/sw.js", "Service-Worker", "script"), false},
		{isRootServiceWorker, newRequest("GET", "/sw.js"), false},
		{usesSession, newRequest("GET", apiPath+"me", "Cookie", "berth_session=x"), true},
		{usesSession, newRequest("GET", "/metrics", "Cookie", "berth_session=x"), false},
		{usesSession, newRequest("GET", apiPath+"me"), false},
		{HasCredential, newRequest("GET", "/", "X-Api-Key", "berth_x"), true},
		{HasCredential, newRequest("GET", sessionPath, "Cookie", "berth_session=x"), true},
		{HasCredential, newRequest("GET", sessionPath), false},
	} {
		if got := c.is(c.r); got != c.want {
			t.Errorf("case %d, %s %s %v: %t", i, c.r.Method, c.r.URL, c.r.Header, got)
		}
	}
}

func TestAddressOfAClient(t *testing.T) {
	for address, want := range map[string]string{"10.0.0.1:5": "10.0.0.1", "[::1]:5": "127.0.0.1", "@": "127.0.0.1", "[::2]:5": "::2"} {
		if got := model.ClientIP(address); got != want {
			t.Errorf("%s: %s, want %s", address, got, want)
		}
	}
}
