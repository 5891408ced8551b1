package access

import (
	"encoding/base64"
	"net/http"
	"testing"
)

func TestContainerNeverSeesKeyInBasicAuthentication(t *testing.T) {
	for _, c := range []struct {
		login   string
		removed bool
	}{
		{":berth_x_y", true},
		{"anna:berth_x_y", true},
		{"berth_x_y:", true},
		{"anna:the app's own password", false},
	} {
		h := http.Header{"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte(c.login))}}
		removeCredentials(h)
		if removed := h.Get("Authorization") == ""; removed != c.removed {
			t.Errorf("curl -u %q: header removed = %t, want %t", c.login, removed, c.removed)
		}
	}
}

// A browser sends a cookie without a name back as its bare value, which then looks like a name and a value.
func TestWebAppCantSetSessionWithNamelessCookie(t *testing.T) {
	h := http.Header{"Set-Cookie": {"=berth_session=x", " = __Host-berth_session=x; Path=/", "theme=dark"}}
	cleanWebAppResponse(h)
	if got := h.Values("Set-Cookie"); len(got) != 1 || got[0] != "theme=dark" {
		t.Errorf("the browser gets the cookies %q, want only the theme", got)
	}
}
