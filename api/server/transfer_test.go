package server

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"berth/api"
	"berth/internal/resume"
	"berth/model"
)

func TestResumableConnectionGrantsNothing(t *testing.T) {
	r := newRig(t)
	key := "Bearer " + decode[model.IssuedKey](t, r.request("POST", "keys", fmt.Sprintf(`{"kind":%q}`, model.KeyAdmin)), 201).Secret
	server := httptest.NewServer(r.api.RemoteHandler())
	defer server.Close()
	defer r.api.StartShutdown()
	dialer := &resume.Dialer{Config: resume.Config{Timeout: resume.APITimeout},
		Transport: server.Client().Transport, URL: server.URL + api.BasePath + resume.APIPath}
	if _, err := dialer.Dial(t.Context(), t.Context()); !errors.Is(err, resume.ErrRefused) {
		t.Errorf("without a key: %v", err)
	}
	dialer.Header = http.Header{"Authorization": {key}}
	for request, want := range map[[2]string]int{{"/cluster/snapshot", key}: 200, {"/cluster/snapshot", ""}: 401, {"/nodes", key}: 404} {
		conn, err := dialer.Dial(t.Context(), t.Context())
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: berthd\r\nAuthorization: %s\r\n\r\n", api.BasePath+request[0], request[1])
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || res.StatusCode != want {
			t.Fatalf("%s: %+v, %v; want %d", request[0], res, err, want)
		}
		res.Body.Close()
	}
}
